"""Shows that a command is at work whenever it has printed nothing for a second, whatever it is doing meanwhile.

All output passes through here, so the notice is erased before anything else is written. It never covers other text: it
appears only on an empty line, and so not beside a question or a command's own progress.
"""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout, suppress
from typing import Any, TextIO, cast

from picluster.core.console.progress_line import ERASE_LINE, can_redraw

SILENT_S = 1.0
NOTICE = "working …"


class SilenceNotice:
    def __init__(self) -> None:
        self.repeats = True
        """Whether the notice may return after some output. Pauses are normal in a log that is followed."""
        self._terminal = sys.stderr
        self._lock = threading.RLock()
        self._due_s: float | None = None
        self._is_shown = False

    @contextmanager
    def watch_output(self) -> Iterator[None]:
        if not can_redraw(sys.stderr) or sys.stdout is None:
            yield
            return
        self._terminal = sys.stderr
        self.repeats = sys.stdout.isatty()  # the reader of a pipe may be drawing on the terminal
        self._due_s = time.monotonic() + SILENT_S
        has_ended = threading.Event()
        threading.Thread(target=self._show_when_due, args=(has_ended,), daemon=True).start()
        output, errors = (cast("TextIO", _WatchedStream(stream, self)) for stream in (sys.stdout, sys.stderr))
        try:
            with redirect_stdout(output), redirect_stderr(errors):
                yield
        finally:
            has_ended.set()
            self.suspend()

    def suspend(self) -> None:
        """Erase the notice, and show none until the next output. Call this before another program gets the terminal."""
        with self._lock:
            self._due_s = None
            if self._is_shown:
                self._is_shown = False
                self._draw(ERASE_LINE)

    def switch_off(self) -> None:
        """Show no more notices, since another program may ask a question at any time."""
        self.repeats = False
        self.suspend()

    def write(self, stream: TextIO, text: str) -> int:
        with self._lock:
            self.suspend()
            count = stream.write(text)
            if self.repeats and text.endswith(("\n", ERASE_LINE.lstrip("\r"))):
                self._due_s = time.monotonic() + SILENT_S
            return count

    def _show_when_due(self, has_ended: threading.Event) -> None:
        while not has_ended.wait(SILENT_S / 4):
            with self._lock:
                if self._due_s is not None and time.monotonic() >= self._due_s:
                    self._due_s = None
                    self._is_shown = True
                    self._draw(NOTICE)

    def _draw(self, text: str) -> None:
        with suppress(OSError):
            print(text, end="", file=self._terminal, flush=True)


class _WatchedStream:
    def __init__(self, stream: TextIO, notice: SilenceNotice) -> None:
        self._stream = stream
        self._notice = notice

    def write(self, text: str) -> int:
        return self._notice.write(self._stream, text) if text else 0

    def __getattr__(self, name: str) -> Any:
        if name == "buffer":  # what is written there is not seen
            self._notice.suspend()
        return getattr(self._stream, name)


SILENCE_NOTICE = SilenceNotice()
