"""The length of an outage, from the times of requests and answers, and whether the lease allows it. Pure.

An outage is the longest time without an answer: from the first request after the last answered one, until the next answer
comes. The error is at most one interval between two requests, in either direction.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from statistics import median

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_MS
from picluster.core.model.probe import Probe
from picluster.core.model.snapshot import MoveView
from picluster.core.model.timing import DRIFT_RATIO, Timing

SHORTEST_OUTAGE_NS = 10 * NS_PER_MS
"""Shorter gaps are a single lost request, or an answer that is still on its way."""
LEAST_ROUND_TRIP_MS = 1.0
"""The least round trip between agents, including their processing; the formula's default."""
LONGEST_PAUSE_MS = 20.0
"""The longest pause between two requests: after a longer one, this machine was too busy to measure."""


@frozen_dataclass
class Outage:
    """A time without an answer, by the clock of the probes."""

    last_answer_ns: int
    """The time of the last answer before the outage."""
    began_ns: int
    """When the first unanswered request was sent."""
    ended_ns: int | None
    """When the next answer came; None if none has come yet."""
    unanswered: int
    """How many requests of that time were not answered."""
    pause_ns: int
    """The longest time between two requests during the outage and at its ends."""

    @property
    def length_ms(self) -> float | None:
        """The length of the outage, or None if it has not ended."""
        return None if self.ended_ns is None else (self.ended_ns - self.began_ns) / NS_PER_MS


@frozen_dataclass
class OutageVerdict:
    """Whether the address came back in time."""

    met: bool | None
    """Whether the outage stayed within the limit, or None if the measurement does not show that."""
    longest_ms: float
    """The longest outage that the formula allows."""
    reason: str

    @property
    def word(self) -> str:
        return {True: "met", False: "not met", None: "unclear"}[self.met]


def find_longest_outage(probes: Sequence[Probe], since_ns: int) -> Outage | None:
    """Return the longest outage that ended after `since_ns` or has not ended. Gaps shorter than `SHORTEST_OUTAGE_NS` do not
    count.

    The probes are in the order in which they were sent. Return None if there was no outage, or no answer at all.
    """
    now_ns = probes[-1].sent_ns if probes else 0
    lengths = {
        outage: (now_ns if outage.ended_ns is None else outage.ended_ns) - outage.began_ns
        for outage in _list_outages(probes)
        if outage.ended_ns is None or outage.ended_ns > since_ns
    }
    longest = max(lengths, key=lengths.__getitem__, default=None)
    return longest if longest is not None and lengths[longest] >= SHORTEST_OUTAGE_NS else None


def median_round_trip_ms(probes: Sequence[Probe]) -> float | None:
    round_trips_ms = [(probe.answered_ns - probe.sent_ns) / NS_PER_MS for probe in probes if probe.answered_ns is not None]
    return median(round_trips_ms) if round_trips_ms else None


def judge_outage(outage: Outage, timing: Timing, trip_ms: float, interval_ms: float, move: MoveView | None) -> OutageVerdict:
    """Return the verdict on whether an outage stayed within the limit from the formula of `picluster.core.model.timing`.

    `trip_ms` is a round trip as seen from here, `interval_ms` the time between two requests. An outage that has not ended
    fails. The verdict is undecided if a pause of the prober may have distorted it. `move` only serves to explain a failure.
    """
    trip_ms = max(LEAST_ROUND_TRIP_MS, trip_ms)
    longest_ms = timing.longest_outage_ms(trip_ms)
    formula = f"{longest_ms:.1f} ms = lease {timing.lease_ms} ms × {1 + DRIFT_RATIO:.2f} + 2 × {trip_ms:.1f} ms round trip"
    length_ms = outage.length_ms
    pause_ms = outage.pause_ns / NS_PER_MS
    if length_ms is None:
        return OutageVerdict(False, longest_ms, f"no answer yet; the limit is {formula}")
    comparison = f"{length_ms:.1f} ms; the limit is {formula}"
    # A pause hides at most its own length of the outage.
    if pause_ms > max(LONGEST_PAUSE_MS, 2 * interval_ms) and length_ms + pause_ms > longest_ms:
        caveat = f"this machine sent no requests for {pause_ms:.0f} ms during the drill; try again when it is less busy"
        return OutageVerdict(None, longest_ms, f"{comparison}; but {caveat}")
    if length_ms <= longest_ms + interval_ms:
        return OutageVerdict(True, longest_ms, comparison)
    return OutageVerdict(False, longest_ms, f"{comparison}; {_explain_long_outage(move, longest_ms)}")


def _explain_long_outage(move: MoveView | None, longest_ms: float) -> str:
    """Return the likely reason why the outage was longer than the formula allows, or where to look for it. `longest_ms` is
    that limit: if the agents' `move` stayed within it, the switch or this machine is blamed."""
    if move is None:
        return "picluster events shows what the agents did during the outage"
    if move.outage_ms <= longest_ms:
        return (
            f"{move.holder} took over {move.outage_ms:.1f} ms after last hearing from {move.previous}: "
            "the network switch, or this machine, was slow to learn the address's new location"
        )
    return (
        f"{move.holder} did not take over until {move.outage_ms:.1f} ms after last hearing from {move.previous}: "
        "picluster events shows what else happened, and picluster docs event-kinds explains it"
    )


def _list_outages(probes: Sequence[Probe]) -> Iterator[Outage]:
    """Yield an outage for each gap between answers that has unanswered requests, and for a gap at the end."""
    answers = sorted((probe.answered_ns, number) for number, probe in enumerate(probes) if probe.answered_ns is not None)
    for (before_ns, before), (after_ns, after) in pairwise(answers):
        if after > before + 1:
            yield _build_outage(probes, before, before_ns, after, after_ns)
    if answers:
        last_ns, last = max(answers, key=lambda answer: answer[1])
        if len(probes) > last + 1:
            yield _build_outage(probes, last, last_ns, len(probes) - 1, None)


def _build_outage(probes: Sequence[Probe], before: int, before_ns: int, after: int, ended_ns: int | None) -> Outage:
    """Return the outage between the probes with the indexes `before` and `after`. `before_ns` is the time of the last answer
    before it, and `ended_ns` its end, or None if it goes on.

    `before` is the last probe answered before the outage; `after` is the next one answered, or else the last one sent.
    """
    sent_times_ns = [probe.sent_ns for probe in probes[before : after + 1]]
    return Outage(
        last_answer_ns=before_ns,
        began_ns=probes[before + 1].sent_ns,
        ended_ns=ended_ns,
        unanswered=sum(probe.answered_ns is None for probe in probes[before + 1 : after + 1]),
        pause_ns=max(later - earlier for earlier, later in pairwise(sent_times_ns)),
    )
