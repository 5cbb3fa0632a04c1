"""One reading, judged."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence

from picluster.core.frozen import frozen_dataclass


class Verdict(enum.Enum):
    GOOD = "good"
    WARNING = "warning"
    """The part works, but the owner should look at it soon."""
    BAD = "bad"
    """The part fails already, or is about to."""
    UNKNOWN = "unknown"
    """The sensor is missing or does not answer."""


_RANKS = (Verdict.BAD, Verdict.WARNING, Verdict.GOOD, Verdict.UNKNOWN)


@frozen_dataclass
class Reading:
    """The value of one sensor, and its verdict."""

    name: str
    """A name that never changes, such as `temperature`; docs/help/doctor.md has them all."""
    value: str
    """The value as text, such as `81.5 °C`."""
    verdict: Verdict = Verdict.GOOD
    reason: str = ""
    """Why it is not good; empty if it is good or unknown."""
    mend: str = ""
    """What to do next; empty if the reason is."""

    def __str__(self) -> str:
        return f"{self.name}: {self.value}"


def worst(readings: Iterable[Reading]) -> Verdict:
    """Return the worst verdict of the readings. It is UNKNOWN only if all are."""
    return min((reading.verdict for reading in readings), key=_RANKS.index, default=Verdict.UNKNOWN)


def troubles(readings: Iterable[Reading]) -> Sequence[Reading]:
    """Return the readings that are a warning or bad, the bad ones first."""
    unhealthy = [reading for reading in readings if reading.verdict in (Verdict.BAD, Verdict.WARNING)]
    return sorted(unhealthy, key=lambda reading: _RANKS.index(reading.verdict))
