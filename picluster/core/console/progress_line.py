"""The line that says what a command is doing. In a terminal it overwrites itself, and a log gets each step once."""

from __future__ import annotations

import os
import re
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from typing import TextIO

ERASE_LINE = "\r\x1b[2K"
WITHOUT_WRAPPING = "\x1b[?7l{}\x1b[?7h"
"""The terminal cuts a long line instead of wrapping it (DECAWM), so that all of it can be erased."""
REPEAT_S = 30.0
"""How often a log shows that a long step goes on."""
FIGURE = re.compile(r"(?<![\w.-])\d[\d.,]*(?:%| (?:of|m?s|min|bytes|[kMG]B)\b)")


def can_redraw(stream: TextIO | None) -> bool:
    return stream is not None and stream.isatty() and os.environ.get("TERM") != "dumb"


class RepetitionFilter:
    """Keeps lines out of a log that differ from a recent one only in their amounts."""

    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        self._now_s = now_s
        self._logged: dict[str, tuple[str, float]] = {}

    def admit(self, text: str) -> bool:
        kind = FIGURE.sub("", text)
        if kind in self._logged:
            earlier_text, logged_s = self._logged[kind]
            if text == earlier_text or self._now_s() < logged_s + REPEAT_S:
                return False
        self._logged[kind] = (text, self._now_s())
        return True

    def forget_all_but(self, text: str) -> None:
        self._logged = {kind: entry for kind, entry in self._logged.items() if entry[0] == text}


class ProgressLine:
    """Writes to standard error. A closed stream is ignored, since the work has to go on when its reader has gone."""

    def __init__(self) -> None:
        self.text = ""
        self.is_embedded = False
        """Whether a live display has the terminal, and draws the text as its last line."""
        self._repetitions = RepetitionFilter()

    def show(self, text: str) -> None:
        if self.is_embedded or can_redraw(sys.stderr):
            self.text = " ".join(text.split())
            self._write(ERASE_LINE + WITHOUT_WRAPPING.format(self.text))
        elif self._repetitions.admit(text):
            self._repetitions.forget_all_but(text)  # a step may be due again after another
            self._write(f"{text}\n")

    def erase(self) -> None:
        self._repetitions = RepetitionFilter()
        if self.text:
            self.text = ""
            self._write(ERASE_LINE)

    def _write(self, text: str) -> None:
        if not self.is_embedded:
            with suppress(OSError):
                print(text, end="", file=sys.stderr, flush=True)


PROGRESS_LINE = ProgressLine()
