"""A timeout for a block (man 2 setitimer). A process has one such timer, so blocks cannot be nested, and only the main
thread can use it."""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager


@contextmanager
def alarm(most_s: float, ring: Callable[[], None]) -> Iterator[None]:
    """Calls `ring` after `most_s` seconds; an exception that it raises interrupts the block."""
    before = signal.signal(signal.SIGALRM, lambda _number, _frame: ring())
    signal.setitimer(signal.ITIMER_REAL, most_s)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)
