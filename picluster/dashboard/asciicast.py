"""Records terminal output in the format asciicast v2, which asciinema plays.

The first line is a JSON object about the terminal, each further one an event: the time in seconds, its kind, its data. "o"
is output, "r" a new size such as `100x30` (https://docs.asciinema.org/manual/asciicast/v2/).
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from typing import TextIO


class Recording:
    """An asciicast file. Each event is written at once, so that the recording survives any end of the program."""

    def __init__(self, file: TextIO, title: str, now_s: Callable[[], float] = time.monotonic) -> None:
        self._file = file
        self._title = title
        self._now_s = now_s
        self._began_s: float | None = None

    def resize(self, columns: int, rows: int) -> None:
        """Record the terminal's size. The first call begins the recording.

        That call starts the clock, writes the header and hides the cursor. Later ones write a resize event.
        """
        if self._began_s is not None:
            self._write_event("r", f"{columns}x{rows}")
            return
        self._began_s = self._now_s()
        header = {"version": 2, "width": columns, "height": rows, "title": self._title, "env": {"TERM": "xterm-256color"}}
        self._write_json_line(header)
        self.write("\x1b[?25l")

    def write(self, output: str) -> None:
        """Record text that was sent to the terminal, unless it is empty."""
        if output:
            self._write_event("o", output)

    def _write_event(self, kind: str, text: str) -> None:
        """Write an event of this kind to the file, with the seconds since the recording began."""
        elapsed_s = self._now_s() - (self._began_s or 0.0)
        self._write_json_line([round(elapsed_s, 3), kind, text])

    def _write_json_line(self, content: object) -> None:
        self._file.write(json.dumps(content, ensure_ascii=False) + "\n")
        self._file.flush()
