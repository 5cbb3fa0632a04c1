"""One reading, judged."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence
from dataclasses import dataclass


class Verdict(enum.Enum):
    GOOD = "good"
    WARNING = "warning"
    """It works; look at it soon."""
    BAD = "bad"
    """It fails already, or is about to."""
    UNKNOWN = "unknown"
    """The sensor is missing or does not answer."""


_RANKS = (Verdict.BAD, Verdict.WARNING, Verdict.GOOD, Verdict.UNKNOWN)


@dataclass(frozen=True, slots=True)
class Reading:
    """The value of one sensor, and its verdict."""

    name: str
    """Never changed, such as `temperature`; docs/help/vitals.md has them all."""
    value: str
    """In words, such as `81.5 °C`."""
    verdict: Verdict = Verdict.GOOD
    reason: str = ""
    """Why it is not good; empty if it is good or unknown."""
    mend: str = ""
    """What to do next; empty if the reason is."""

    def __str__(self) -> str:
        return f"{self.name}: {self.value}"


def worst(readings: Iterable[Reading]) -> Verdict:
    """The worst verdict; UNKNOWN only if all are."""
    return min((reading.verdict for reading in readings), key=_RANKS.index, default=Verdict.UNKNOWN)


def troubles(readings: Iterable[Reading]) -> Sequence[Reading]:
    """The readings that are a warning or bad, the bad ones first."""
    unwell = [reading for reading in readings if reading.verdict in (Verdict.BAD, Verdict.WARNING)]
    return sorted(unwell, key=lambda reading: _RANKS.index(reading.verdict))
