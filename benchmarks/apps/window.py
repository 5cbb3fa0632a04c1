"""Puts the window together from periods that no other program's `sync` has disturbed."""

from __future__ import annotations

from collections.abc import Callable, Mapping

PERIOD_S = 180
"""It has a whole number of rounds of 5 s and 45 s, of write-backs after 30 s, and of commits after 60 s."""
SPARE_PERIODS = 2
STRAY_FLUSHES = "stray flushes"


def measure_window(measure_period: Callable[[], Mapping[str, float]], count: int) -> dict[str, float]:
    """Return the sums of so many periods. They are chosen by their stray flushes alone, never by what was written."""
    periods: list[Mapping[str, float]] = []
    while len(periods) < count + SPARE_PERIODS and sum(not period[STRAY_FLUSHES] for period in periods) < count:
        periods.append(measure_period())
    chosen = sorted(periods, key=lambda period: period[STRAY_FLUSHES])[:count]
    return {name: sum(period[name] for period in chosen) for name in chosen[0]}
