"""A clock that never jumps or stops: CLOCK_BOOTTIME (man 2 clock_getres).

CLOCK_MONOTONIC stops while the machine sleeps, so an expired lease would seem valid. Without CLOCK_BOOTTIME (macOS),
CLOCK_MONOTONIC includes sleep.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial

__all__ = ["BootClock"]

_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


class BootClock:
    """A `picluster.core.ports.Clock`."""

    def __init__(self) -> None:
        self.now_ns: Callable[[], int] = partial(time.clock_gettime_ns, _CLOCK)
        """Nanoseconds since the machine's start, including suspension. Bound directly, since an agent reads it some hundred
        times a second."""
