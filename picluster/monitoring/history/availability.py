"""The availability of an address: the share of time in which it was held, its outages, moves and holders. Pure.

    availability = held / (held + dark)

Time without any journal counts for neither: an hour without records is not an hour without outages.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from statistics import median

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import US_PER_S
from picluster.monitoring.history.events import EventRecord
from picluster.monitoring.history.holders import Span, State, collect_takeovers, compute_holder_spans


@frozen_dataclass
class Availability:
    address: str
    spans: tuple[Span, ...]
    """The whole period, without gaps."""
    moves: Mapping[str, int]
    """How often the address moved, by cause, the most frequent first."""

    def total_us(self, state: State) -> int:
        return sum(span.length_us for span in self.spans if span.state is state)

    @property
    def ratio(self) -> float | None:
        """The share of recorded time in which the address was held, from 0 to 1; None if nothing is recorded."""
        held_us = self.total_us(State.HELD)
        known_us = held_us + self.total_us(State.DARK)
        return held_us / known_us if known_us else None

    @property
    def outages(self) -> tuple[Span, ...]:
        """The spans without a holder, in chronological order. An outage that still lasts ends with the period."""
        return tuple(span for span in self.spans if span.state is State.DARK)

    @property
    def median_outage_us(self) -> float:
        """The median length of the outages in microseconds; 0 if there was none."""
        return median(span.length_us for span in self.outages) if self.outages else 0.0

    @property
    def longest_outage(self) -> Span | None:
        return max(self.outages, key=lambda span: span.length_us, default=None)

    @property
    def holders(self) -> Mapping[str, int]:
        """The microseconds for which each node held the address, the longest first."""
        held_us: Counter[str] = Counter()
        for span in self.spans:
            if span.state is State.HELD:
                held_us[span.holder] += span.length_us
        return dict(held_us.most_common())


def measure_address(address: str, records: Sequence[EventRecord], since_us: int, until_us: int) -> Availability:
    """Compute the availability of a floating address in a period from the recorded events. The period is from `since_us` to
    `until_us`, in microseconds since 1970; its moves are counted by cause.

    The records should begin before the period, since the first holder took the address earlier.
    """
    takeovers = (
        takeover
        for takeover in collect_takeovers(records).list_for_address(address)
        if since_us <= takeover.at_us <= until_us
    )
    moves = Counter(takeover.cause for takeover in takeovers if takeover.previous)
    return Availability(address, compute_holder_spans(address, records, since_us, until_us), dict(moves.most_common()))


def format_availability(ratio: float) -> str:
    """Format a ratio as a percentage with all leading nines and two more figures: `99.987 %`.

    Only a period without any outage is 100 %.
    """
    missing = 100 * (1 - ratio)
    if missing <= 0:
        return "100 %"
    return f"{100 * ratio:.{max(1, 1 - math.floor(math.log10(missing)))}f} %"


def as_json(availability: Availability) -> dict[str, object]:
    """Return the availability as a dictionary for JSON, with durations in seconds and moments in seconds since 1970."""
    worst = availability.longest_outage
    return {
        "address": availability.address,
        "availability": availability.ratio,
        **{f"{state.value}_s": availability.total_us(state) / US_PER_S for state in State},
        "outages": len(availability.outages),
        "outage_median_s": availability.median_outage_us / US_PER_S,
        "outage_worst_s": worst.length_us / US_PER_S if worst else 0.0,
        "moves": availability.moves,
        "held_by_s": {holder: held_us / US_PER_S for holder, held_us in availability.holders.items()},
        "spans": [
            {
                "from": span.start_us / US_PER_S,
                "to": span.end_us / US_PER_S,
                "state": span.state.value,
                "holder": span.holder,
            }
            for span in availability.spans
        ],
    }
