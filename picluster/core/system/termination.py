"""Treats a closed terminal (SIGHUP) and a request to end (SIGTERM) like Ctrl-C. By default both end a program at once,
without cleaning up (man 7 signal).
"""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

from picluster.core.portable.processes import END_SIGNALS


@contextmanager
def as_interrupts() -> Iterator[None]:
    """During the block, both signals raise KeyboardInterrupt in the main thread, which must be the caller. They stay ignored
    if the process was started that way, as by nohup(1)."""
    before = {number: signal.getsignal(number) for number in END_SIGNALS}
    caught = [number for number, handler in before.items() if handler is not signal.SIG_IGN]
    for number in caught:
        signal.signal(number, _interrupt)
    try:
        yield
    finally:
        for number in caught:
            signal.signal(number, before[number])


def _interrupt(_number: int, _frame: FrameType | None) -> None:
    raise KeyboardInterrupt
