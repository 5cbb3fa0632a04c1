"""Who held an address when: the events of all nodes as a sequence of spans without gaps. Pure.

    pi1 took it ─────────────────────── last sign of pi1 ┄┄ 150 ms ┄┄ pi2 took it from pi1 ───────────────
    held by pi1                                          dark         held by pi2

This needs no synchronised clocks: the new holder measures the outage by its own clock, and reports it in the event `took`.
If no node took over, the end follows from the other events by which a holder can end. Time without any report is unknown,
neither held nor dark.

One error of at most ten seconds remains: a holder that releases an address, and loses its power and its journal before
another node takes over or misses it, seems to have held the address until then.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Iterator, Sequence
from itertools import zip_longest

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.events import EventKind
from picluster.monitoring.history.events import EventRecord
from picluster.monitoring.history.takeovers import (
    SAME_TAKEOVER_US,
    Takeover,
    Takeovers,
    drop_duplicate_takeovers,
    extract_takeover,
    happened_us,
)

RELEASE_KINDS = (EventKind.LOST, EventKind.RELEASED)


class State(enum.Enum):
    """Whether an address had a holder (HELD), had none (DARK), or has no records (UNKNOWN)."""

    HELD = "held"
    DARK = "dark"
    UNKNOWN = "unknown"


@frozen_dataclass
class Span:
    """A period in which an address had one state and one holder."""

    start_us: int
    end_us: int
    state: State
    holder: str = ""

    @property
    def length_us(self) -> int:
        return self.end_us - self.start_us


def collect_takeovers(records: Iterable[EventRecord]) -> Takeovers:
    """Return the takeovers in the records, each once, however many nodes report it."""
    takeovers = Takeovers()
    drop_duplicate_takeovers(records, takeovers)
    return takeovers


def compute_holder_spans(address: str, records: Sequence[EventRecord], since_us: int, until_us: int) -> tuple[Span, ...]:
    """Divide the period from `since_us` to `until_us` into consecutive spans that say who held the address, that nobody did,
    or that this is unknown.

    The records should begin before `since_us`, since the first holder took the address earlier.
    """
    takeovers = collect_takeovers(records).list_for_address(address)
    relevant_records = [record for record in records if record.event.address in ("", address)]
    first_us = takeovers[0].at_us if takeovers else until_us
    spans = [Span(min(since_us, first_us), first_us, State.UNKNOWN)]
    if takeovers and takeovers[0].previous:
        sign_us = max(spans[0].start_us, _last_sign_us(takeovers[0]))
        spans = [Span(spans[0].start_us, sign_us, State.UNKNOWN), Span(sign_us, first_us, State.DARK)]
    for takeover, next_takeover in zip_longest(takeovers, takeovers[1:]):
        spans += _split_tenure(
            takeover, next_takeover, relevant_records, until_us if next_takeover is None else next_takeover.at_us
        )
    return tuple(merge_spans(_clip_spans(spans, since_us, until_us)))


def _split_tenure(
    takeover: Takeover, next_takeover: Takeover | None, records: Sequence[EventRecord], end_us: int
) -> Iterator[Span]:
    """Divide the time from one takeover to `end_us` into three spans, which may be empty: held, unknown and dark."""
    held_us, dark_us = _estimate_tenure_end(takeover, records, end_us)
    if next_takeover is not None and next_takeover.previous:
        sign_us = max(takeover.at_us, _last_sign_us(next_takeover))
        if next_takeover.previous == takeover.holder and not _has_holder_restarted(takeover, records, sign_us):
            dark_us = _find_release_us(takeover, records, sign_us)
            held_us = _find_held_until_us(takeover, records, dark_us)
        elif next_takeover.previous == takeover.holder or _has_records_back_to(next_takeover.previous, records, held_us):
            # It never held the address: its claim failed.
            held_us = min(held_us, sign_us)
            dark_us = min(dark_us, sign_us)
        else:
            held_us = min(held_us, sign_us)
            dark_us = sign_us
    yield Span(takeover.at_us, held_us, State.HELD, takeover.holder)
    yield Span(held_us, dark_us, State.UNKNOWN)
    yield Span(dark_us, end_us, State.DARK)


def _last_sign_us(takeover: Takeover) -> int:
    """Return the time of the previous holder's last sign of life, by the new holder's clock."""
    return takeover.at_us - round(takeover.outage_ms * 1_000)


def _find_release_us(takeover: Takeover, records: Sequence[EventRecord], sign_us: int) -> int:
    """Return when the holder stopped holding the address: at its last sign `sign_us`, unless an event shows an earlier end.

    The holder may have released the address long before, and that sign may be a failed claim.
    """
    release_times = (
        record.at_us
        for record in records
        if record.by == takeover.holder and record.event.kind in (*RELEASE_KINDS, EventKind.STOPPED)
    )
    vacancy_times = (happened_us(record) for record in records if record.event.kind is EventKind.VACANT)
    return min(
        (at_us for at_us in (*release_times, *vacancy_times) if takeover.at_us < at_us < sign_us - SAME_TAKEOVER_US),
        default=sign_us,
    )


def _find_held_until_us(takeover: Takeover, records: Sequence[EventRecord], end_us: int) -> int:
    """Return the time until which the holder certainly held the address, which is at most `end_us`.

    If peers lost the holder, and its journal is gone, it may have been off since then, and its last sign may be a failed
    claim.
    """
    if _has_records_back_to(takeover.holder, records, end_us):
        return end_us
    peer_down_records = (
        record for record in records if record.event.kind is EventKind.PEER_DOWN and record.event.node == takeover.holder
    )
    return min(
        (at_us for at_us in map(happened_us, peer_down_records) if takeover.at_us < at_us < end_us - SAME_TAKEOVER_US),
        default=end_us,
    )


def _has_holder_restarted(takeover: Takeover, records: Sequence[EventRecord], until_us: int) -> bool:
    """A holder whose agent has restarted held nothing afterwards, whatever it claimed without success."""
    holder_records = (
        record for record in records if record.by == takeover.holder and takeover.at_us < record.at_us < until_us
    )
    return any(record.event.kind is EventKind.STARTED for record in holder_records)


def _has_records_back_to(node: str, records: Sequence[EventRecord], since_us: int) -> bool:
    return any(record.by == node and record.at_us <= since_us for record in records)


def _estimate_tenure_end(takeover: Takeover, records: Sequence[EventRecord], end_us: int) -> tuple[int, int]:
    """Return two times: until when the holder certainly held the address, and from when it certainly had no holder.
    `end_us`, the next takeover or the period's end, is the latest that either can be.

    The estimate does not use the report of the next holder.
    """
    holder = takeover.holder
    held_us = takeover.at_us
    later_records = [record for record in records if record.at_us > takeover.at_us and happened_us(record) < end_us]
    for record in later_records:
        # What it reports after the end may come from its next boot.
        if record.by != holder or record.event.kind is EventKind.VACANT or record.at_us >= end_us:
            continue
        if record.event.kind in RELEASE_KINDS:
            # The node to which it was released may have taken it, and lost its journal since.
            return record.at_us, end_us if record.event.node else record.at_us
        if record.event.kind is EventKind.STOPPED:
            return record.at_us, record.at_us
        if record.event.kind is EventKind.STARTED:
            end_us = record.at_us
            break
        held_us = record.at_us
    peer_records = [record for record in later_records if record.by != holder and record.event.node == holder]
    confirmed_times = (
        record.at_us
        for record in peer_records
        if record.event.kind is EventKind.HELD and takeover.is_same_takeover(extract_takeover(record))
    )
    held_us = min(end_us, max((held_us, *confirmed_times)))
    silence_times = (happened_us(record) for record in peer_records if record.event.kind is EventKind.PEER_DOWN)
    vacancy_times = (happened_us(record) for record in later_records if record.event.kind is EventKind.VACANT)
    # A node that loses the holder may itself be isolated: later signs of the holder count more.
    silent_us = min((at_us for at_us in (*silence_times, *vacancy_times) if held_us <= at_us < end_us), default=None)
    return (held_us, end_us) if silent_us is None else (silent_us, silent_us)


def _clip_spans(spans: Iterable[Span], since_us: int, until_us: int) -> Iterator[Span]:
    """Yield the spans cut to the period, and leave out those that are then empty."""
    for span in spans:
        start_us = max(since_us, span.start_us)
        end_us = min(until_us, span.end_us)
        if start_us < end_us:
            yield Span(start_us, end_us, span.state, span.holder)


def merge_spans(spans: Iterable[Span]) -> Iterator[Span]:
    """Merge adjacent spans with the same state and holder."""
    last: Span | None = None
    for span in spans:
        if last is not None and (last.state, last.holder) == (span.state, span.holder):
            last = Span(last.start_us, span.end_us, span.state, span.holder)
            continue
        if last is not None:
            yield last
        last = span
    if last is not None:
        yield last
