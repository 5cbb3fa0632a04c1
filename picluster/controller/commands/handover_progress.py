"""Shows the progress of a planned handover."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

QUIET_S, EVERY_S = 1.0, 5.0
"""Nothing is shown of a quick handover. Each text gets a line, since the table of nodes is redrawn on the same terminal."""


@contextmanager
def progress_line() -> Iterator[Callable[[str], None]]:
    """Yields the function that shows a text on standard error."""
    due_s = time.monotonic() + QUIET_S

    def show(text: str) -> None:
        nonlocal due_s
        if time.monotonic() >= due_s:
            due_s = time.monotonic() + EVERY_S
            print(text, file=sys.stderr, flush=True)

    try:
        yield show
    except KeyboardInterrupt:
        print("\nthe handover continues; see picluster services", file=sys.stderr)
        raise
