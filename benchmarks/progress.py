"""Where a bench has got to: a line for each step, with the time since the beginning."""

from __future__ import annotations

import sys
import time


class Progress:
    def __init__(self) -> None:
        self._began_s = time.monotonic()

    def say(self, words: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - self._began_s), 60)
        print(f"{minutes:>3}:{seconds:02} {words}", file=sys.stderr, flush=True)
