"""Merges the reports of a takeover: the new holder's journal has it, and those of all nodes that learned of it. Pure.

The holder's own report is the most exact, but is lost first: a Pi keeps its journal in memory. Then the others' reports are
used; until then they are duplicates.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass

from picluster.core.model.events import EventKind
from picluster.monitoring.history.events import Told

SAME_US = 2_000_000
"""How much the clocks of two reports of one takeover may differ."""
SAME_MS = 0.2
"""How much the outage may differ between two reports: all repeat the new holder's figure, rounded once or twice."""


@dataclass(frozen=True, slots=True)
class Takeover:
    address: str
    at_us: int
    """When the holder began to answer, since 1970."""
    holder: str
    previous: str
    """The holder before; empty if the new holder knew of none."""
    cause: str
    outage_ms: float
    """Measured from the last sign of the previous holder."""

    def is_told_by(self, other: Takeover) -> bool:
        """Whether the other one is the same takeover, reported by another node."""
        return (
            (self.address, self.holder, self.previous, self.cause)
            == (other.address, other.holder, other.previous, other.cause)
            and abs(self.outage_ms - other.outage_ms) <= SAME_MS
            and abs(self.at_us - other.at_us) <= SAME_US
        )


class Takeovers:
    """All reported takeovers, each once."""

    def __init__(self) -> None:
        self._known: defaultdict[tuple[str, str], list[Takeover]] = defaultdict(list)

    def add(self, taking: Takeover) -> None:
        self._known[taking.address, taking.holder].append(taking)

    def learn(self, taking: Takeover) -> bool:
        """Add a takeover that another node reported; returns whether it was new."""
        if any(taking.is_told_by(known) for known in self._known[taking.address, taking.holder]):
            return False
        self.add(taking)
        return True

    def of(self, address: str) -> list[Takeover]:
        """In the order of time."""
        found = (taking for (name, _), takings in self._known.items() if name == address for taking in takings)
        return sorted(found, key=lambda taking: taking.at_us)


def happened_us(told: Told) -> int:
    """When it happened, which may be long before it was reported."""
    return told.at_us - round((told.event.ago_ms or 0.0) * 1_000)


def without_echoes(story: Iterable[Told], takings: Takeovers) -> list[Told]:
    """The story without duplicate reports of takeovers that the new holder reports itself. Adds its takeovers to
    `takings`."""
    told = list(story)
    for entry in told:
        if entry.event.kind is EventKind.TOOK:
            takings.add(taking_of(entry))
    return [entry for entry in told if entry.event.kind is not EventKind.HELD or takings.learn(taking_of(entry))]


def taking_of(told: Told) -> Takeover:
    """The takeover in an event of the kind `took` or `held`."""
    event = told.event
    own = event.kind is EventKind.TOOK
    holder, previous = (told.by, event.node) if own else (event.node, event.previous)
    return Takeover(event.address, happened_us(told), holder, previous, event.reason, event.took_ms or 0.0)
