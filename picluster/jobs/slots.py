"""Decides how many pieces a node gets at once.

A node gets as many as it has processors, or as `--jobs` says in the notation of GNU parallel. A node that holds a floating
address keeps one processor for its services, and a hot one gets half or less, before the firmware slows it down. Each gets
at least one.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

CONNECTING = "connecting"
"""Why a node that has not answered yet gets nothing."""
# These are the levels of `picluster.core.vitals.thresholds`, which has their sources.
HOT_C = 80.0
TOO_HOT_C = 85.0

JOBS = re.compile(r"(?P<sign>[+-]?)(?P<number>\d{1,4})(?P<percent>%?)")


def count_requested_slots(jobs: str, cores: int) -> int:
    """Return the number of pieces that a value of `--jobs` means for this many cores, at least 1.

    The value is like `4`, `+1`, `-1` or `50%`. Raises ValueError for any other.
    """
    match = JOBS.fullmatch(jobs)
    if match is None or (match["sign"] and match["percent"]) or jobs == "0":
        raise ValueError(jobs)
    number = int(match["number"])
    if match["percent"]:
        number = -(-cores * number // 100)
    elif match["sign"]:
        number = cores + int(jobs)
    return max(1, number)


def decide_slots(cores: int, jobs: str, temperature_c: float | None, held_addresses: Sequence[str]) -> tuple[int, str]:
    """Return how many pieces a node may run at once, at least 1, and what limits it (or an empty string). `jobs` is the
    value of `--jobs`. Holding any floating address costs one slot; a hot node gets at most half of its slots, and a very hot
    one a single slot. `held_addresses` names the addresses that it holds, and a `temperature_c` of None sets no limit."""
    requested = count_requested_slots(jobs, cores)
    reasons = []
    count = requested
    if held_addresses:
        count -= 1
        reasons.append(f"holds {' and '.join(held_addresses)}")
    if temperature_c is not None and temperature_c >= HOT_C:
        count = 1 if temperature_c >= TOO_HOT_C else min(count, requested // 2)
        reasons.append(f"hot: {temperature_c:.0f} °C")
    return max(1, count), ", ".join(reasons)
