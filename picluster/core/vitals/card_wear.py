"""How much a card may get in a day, and the words for that amount."""

from __future__ import annotations

from picluster.core.model.readable_sizes import size
from picluster.core.units import MEGABYTE

HEAVY_BYTES = 20_000_000_000
"""So much in a day overwrites a card of 32 GB more than 200 times a year."""


def is_heavy(mb_a_day: float | None) -> bool:
    return mb_a_day is not None and mb_a_day * MEGABYTE >= HEAVY_BYTES


def describe_writes(mb_a_day: int | None) -> str:
    return "" if mb_a_day is None else f"{size(mb_a_day * MEGABYTE)}/d"
