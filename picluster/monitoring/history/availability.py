"""The availability of an address: the share of time in which it was held, its outages, moves and holders. Pure.

    availability = held / (held + dark)

Time without any journal counts for neither: an hour without records is not an hour without outages.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import median

from picluster.core.units import US_PER_S
from picluster.monitoring.history.events import Told
from picluster.monitoring.history.holders import Span, State, spans_of, takings_in


@dataclass(frozen=True, slots=True)
class Availability:
    """The availability of one address in a period."""

    address: str
    spans: tuple[Span, ...]
    """The whole period, without gaps."""
    moves: Mapping[str, int]
    """How often it moved, by cause, the most frequent first."""

    def total_us(self, state: State) -> int:
        return sum(span.length_us for span in self.spans if span.state is state)

    @property
    def ratio(self) -> float | None:
        """None if nothing is known."""
        held_us = self.total_us(State.HELD)
        known_us = held_us + self.total_us(State.DARK)
        return held_us / known_us if known_us else None

    @property
    def outages(self) -> tuple[Span, ...]:
        """In the order of time. One that still lasts is included up to the end of the period."""
        return tuple(span for span in self.spans if span.state is State.DARK)

    @property
    def median_us(self) -> float:
        return median(span.length_us for span in self.outages) if self.outages else 0.0

    @property
    def worst(self) -> Span | None:
        return max(self.outages, key=lambda span: span.length_us, default=None)

    @property
    def holders(self) -> Mapping[str, int]:
        """How long each node held it (µs), the longest first."""
        held: Counter[str] = Counter()
        for span in self.spans:
            if span.state is State.HELD:
                held[span.holder] += span.length_us
        return dict(held.most_common())


def measure(address: str, story: Sequence[Told], since_us: int, until_us: int) -> Availability:
    """The story should begin before the period: the first holder took the address earlier."""
    takings = (taking for taking in takings_in(story).of(address) if since_us <= taking.at_us <= until_us)
    moves = Counter(taking.cause for taking in takings if taking.previous)
    return Availability(address, spans_of(address, story, since_us, until_us), dict(moves.most_common()))


def percentage(ratio: float) -> str:
    """All leading nines, and two figures of the rest: `99.987 %`. Only a period without any outage is 100 %."""
    missing = 100 * (1 - ratio)
    if missing <= 0:
        return "100 %"
    return f"{100 * ratio:.{max(1, 1 - math.floor(math.log10(missing)))}f} %"


def as_json(availability: Availability) -> dict[str, object]:
    """Times in seconds, and moments in seconds since 1970."""
    worst = availability.worst
    return {
        "address": availability.address,
        "availability": availability.ratio,
        **{f"{state.value}_s": availability.total_us(state) / US_PER_S for state in State},
        "outages": len(availability.outages),
        "outage_median_s": availability.median_us / US_PER_S,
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
