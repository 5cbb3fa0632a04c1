"""Merges the reports of a takeover: the new holder's journal has it, and those of all nodes that learned of it. Pure.

The holder's own report is the most exact, but is lost first: a Pi keeps its journal in memory. Then the others' reports are
used; until then they are duplicates.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.events import EventKind
from picluster.monitoring.history.events import EventRecord

SAME_TAKEOVER_US = 2_000_000
"""How much the clocks of two reports of one takeover may differ."""
SAME_OUTAGE_MS = 0.2
"""How much the outage may differ between two reports: all repeat the new holder's figure, rounded once or twice."""


@frozen_dataclass
class Takeover:
    """The moment at which a node began to hold a floating address."""

    address: str
    at_us: int
    """When the holder began to answer, since 1970."""
    holder: str
    previous: str
    """The holder before; empty if the new holder knew of none."""
    cause: str
    outage_ms: float
    """The length of the outage, measured from the last sign of the previous holder."""

    def is_same_takeover(self, other: Takeover) -> bool:
        """Return whether `other` is the same takeover, as reported by another node."""
        return (
            (self.address, self.holder, self.previous, self.cause)
            == (other.address, other.holder, other.previous, other.cause)
            and abs(self.outage_ms - other.outage_ms) <= SAME_OUTAGE_MS
            and abs(self.at_us - other.at_us) <= SAME_TAKEOVER_US
        )


class Takeovers:
    """All reported takeovers, each once."""

    def __init__(self) -> None:
        self._by_address_and_holder: defaultdict[tuple[str, str], list[Takeover]] = defaultdict(list)

    def add(self, takeover: Takeover) -> None:
        """Record a takeover, without looking for duplicates."""
        self._by_address_and_holder[takeover.address, takeover.holder].append(takeover)

    def add_if_new(self, takeover: Takeover) -> bool:
        """Record a takeover unless another report of it is recorded already, and return whether it was new."""
        if any(
            takeover.is_same_takeover(recorded)
            for recorded in self._by_address_and_holder[takeover.address, takeover.holder]
        ):
            return False
        self.add(takeover)
        return True

    def list_for_address(self, address: str) -> list[Takeover]:
        """Return the takeovers of this address, in chronological order."""
        matching = (
            takeover
            for (name, _), takeovers in self._by_address_and_holder.items()
            if name == address
            for takeover in takeovers
        )
        return sorted(matching, key=lambda takeover: takeover.at_us)


def happened_us(record: EventRecord) -> int:
    """Return when the event happened, in microseconds since 1970. That may be long before it was reported."""
    return record.at_us - round((record.event.ago_ms or 0.0) * 1_000)


def drop_duplicate_takeovers(records: Iterable[EventRecord], takeovers: Takeovers) -> list[EventRecord]:
    """Return the records with only one report of each takeover, and add the takeovers to `takeovers`.

    The new holder's own report is preferred.
    """
    all_records = list(records)
    for record in all_records:
        if record.event.kind is EventKind.TOOK:
            takeovers.add(extract_takeover(record))
    return [
        record
        for record in all_records
        if record.event.kind is not EventKind.HELD or takeovers.add_if_new(extract_takeover(record))
    ]


def extract_takeover(record: EventRecord) -> Takeover:
    """Return the takeover that an event of the kind `took` or `held` reports."""
    event = record.event
    is_holders_report = event.kind is EventKind.TOOK
    holder = record.by if is_holders_report else event.node
    previous = event.node if is_holders_report else event.previous
    return Takeover(event.address, happened_us(record), holder, previous, event.reason, event.took_ms or 0.0)
