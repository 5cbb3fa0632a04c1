"""Judges and formats how much is written to a card in a day."""

from __future__ import annotations

from picluster.core.measures import MEGABYTE
from picluster.core.model.readable_sizes import format_size

HEAVY_BYTES = 20_000_000_000
"""The daily writes that count as heavy. They overwrite a card of 32 GB more than 200 times a year."""


def is_heavy(mb_a_day: float | None) -> bool:
    """Tell whether this much writing a day wears a card out quickly. An unknown amount does not count."""
    return mb_a_day is not None and mb_a_day * MEGABYTE >= HEAVY_BYTES


def describe_writes(mb_a_day: int | None) -> str:
    """Format the daily writes to a card, such as `1.2 GB/d`. Return "" if they are unknown."""
    return "" if mb_a_day is None else f"{format_size(mb_a_day * MEGABYTE)}/d"
