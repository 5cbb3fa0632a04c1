"""Spreads the wake-ups of threads that have the same period.

Threads that run at the same moment hand Python's lock to each other at every system call, which can cost more than their
work.
"""

import zlib


def compute_staggered_pause_s(name: str, period_s: float, now_s: float) -> float:
    """Return the time until the next turn. Each name has its own fixed moment within the period."""
    offset_s = zlib.crc32(name.encode()) / 2**32 * period_s
    return period_s - (now_s - offset_s) % period_s
