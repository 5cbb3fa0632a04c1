"""Shows the progress of a planned handover."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

__all__ = ["progress_line"]

QUIET_S, EVERY_S = 1.0, 5.0
"""Nothing is shown of a quick handover. Without a terminal, there is a line at intervals."""
CLEAR = "\r\x1b[K"


@contextmanager
def progress_line() -> Iterator[Callable[[str], None]]:
    """Yields the function that shows a text on standard error."""
    is_terminal, due_s = sys.stderr.isatty(), time.monotonic() + QUIET_S

    def show(text: str) -> None:
        nonlocal due_s
        if time.monotonic() >= due_s:
            due_s = time.monotonic() + (0 if is_terminal else EVERY_S)
            print(f"{CLEAR}{text}" if is_terminal else f"{text}\n", end="", file=sys.stderr, flush=True)

    try:
        yield show
    except KeyboardInterrupt:
        print("\nthe handover continues; see picluster services", file=sys.stderr)
        raise
    finally:
        print(CLEAR * is_terminal, end="", file=sys.stderr, flush=True)
