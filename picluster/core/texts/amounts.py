"""Durations, rates and counts as text, short enough for a column."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

NUMBER_WORDS = ("no", "one", "two", "three", "four", "five", "six")


def format_duration(seconds: float) -> str:
    """Format seconds briefly in one unit: `<1 s`, `48 s`, `7 min`, `3 h`, `12 d`. Times below a second are not told apart,
    since the figure would only flicker."""
    if seconds < 1:
        return "<1 s"
    for limit, unit_s, unit in ((120, 1, "s"), (7_200, 60, "min"), (172_800, 3_600, "h")):
        if seconds < limit:
            return f"{seconds // unit_s:.0f} {unit}"
    return f"{seconds // 86_400:.0f} d"


def format_milliseconds(length_ms: float) -> str:
    """Format milliseconds in a fitting unit: `0.4 ms`, `148 ms`, `2.4 s`, `31 s`, `7 min`."""
    if length_ms < 10:
        return f"{length_ms:.1f} ms"
    if length_ms < 1_000:
        return f"{length_ms:.0f} ms"
    return f"{length_ms / 1_000:.1f} s" if length_ms < 10_000 else format_duration(length_ms / 1_000)


def format_bytes_per_second(rate: float) -> str:
    """Format a data rate in a fitting unit: `0.2 kB/s`, `48 kB/s`, `3.1 MB/s`, `112 MB/s`."""
    for limit, unit, unit_name in ((1e6, 1e3, "kB/s"), (1e9, 1e6, "MB/s")):
        if rate < limit * 0.9995:
            return f"{rate / unit:.1f} {unit_name}" if rate < 9.95 * unit else f"{rate / unit:.0f} {unit_name}"
    return f"{rate / 1e9:.1f} GB/s"


def spell_count(count: int) -> str:
    """Write a count up to six as a word, and a higher one in digits: `no`, `one`, `12`."""
    return NUMBER_WORDS[count] if count < len(NUMBER_WORDS) else str(count)


def join_first_few(names: Sequence[str], most: int = 3) -> str:
    """Join the first `most` names with commas, and count the rest, as in "a, b, c and 2 more"."""
    return ", ".join(names[:most]) + (f" and {len(names) - most} more" if len(names) > most else "")


def join_with_and(names: Iterable[str]) -> str:
    """Join names as in a sentence: `pi1`, `pi1 and pi2`, `pi1, pi2 and pi3`."""
    *leading_names, last_name = list(names) or [""]
    return f"{', '.join(leading_names)} and {last_name}" if leading_names else last_name
