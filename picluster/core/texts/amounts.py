"""Durations, rates and counts as text, short enough for a column."""

from __future__ import annotations

from collections.abc import Iterable

NUMBERS = ("no", "one", "two", "three", "four", "five", "six")


def duration(seconds: float) -> str:
    """Two figures at most: `<1 s`, `48 s`, `7 min`, `3 h`, `12 d`. Shorter ones are not told apart: the figure would only
    flicker."""
    if seconds < 1:
        return "<1 s"
    for limit, unit_s, unit in ((120, 1, "s"), (7_200, 60, "min"), (172_800, 3_600, "h")):
        if seconds < limit:
            return f"{seconds // unit_s:.0f} {unit}"
    return f"{seconds // 86_400:.0f} d"


def milliseconds(length_ms: float) -> str:
    """`0.4 ms`, `148 ms`, `2.4 s`, `31 s`, `7 min`."""
    if length_ms < 10:
        return f"{length_ms:.1f} ms"
    if length_ms < 1_000:
        return f"{length_ms:.0f} ms"
    return f"{length_ms / 1_000:.1f} s" if length_ms < 10_000 else duration(length_ms / 1_000)


def bytes_per_second(rate: float) -> str:
    """`0.2 kB/s`, `48 kB/s`, `3.1 MB/s`, `112 MB/s`."""
    for limit, unit, word in ((1e6, 1e3, "kB/s"), (1e9, 1e6, "MB/s")):
        if rate < limit * 0.9995:
            return f"{rate / unit:.1f} {word}" if rate < 9.95 * unit else f"{rate / unit:.0f} {word}"
    return f"{rate / 1e9:.1f} GB/s"


def number(count: int) -> str:
    """Up to six in words: `one`, `12`."""
    return NUMBERS[count] if count < len(NUMBERS) else str(count)


def listed(names: Iterable[str]) -> str:
    """`pi1`, `pi1 and pi2`, `pi1, pi2 and pi3`."""
    *first, last = list(names) or [""]
    return f"{', '.join(first)} and {last}" if first else last
