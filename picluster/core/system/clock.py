"""A clock that never jumps or stops: CLOCK_BOOTTIME (man 2 clock_getres).

CLOCK_MONOTONIC stops while the machine sleeps, so an expired lease would seem valid. Without CLOCK_BOOTTIME (macOS),
CLOCK_MONOTONIC includes sleep.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from picluster.core.portable.clock import choose_boot_clock


class BootClock:
    """A `picluster.core.interfaces.Clock`."""

    def __init__(self) -> None:
        self.now_ns: Callable[[], int] = choose_boot_clock()
        """Nanoseconds since the machine's start, including suspension. Bound directly, since an agent reads it some hundred
        times a second."""


def read_wall_s() -> float:
    """Return the Unix time. It may jump, so it is only for finding a place in a log."""
    return time.time()
