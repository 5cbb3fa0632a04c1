"""The availability of a service, from the events of the nodes that may run it. Pure.

    pi1  service-up ━━━━━━━━━━━━ silent
    pi2                              ┄┄ 4.6 s ┄┄ service-up ━━━━━━━━━━━

A node that lost its power has not reported the end of its service: then the service ended when the others lost the node.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import pairwise, zip_longest

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.events import EventKind
from picluster.core.model.services import ServiceState
from picluster.monitoring.history.availability import Availability
from picluster.monitoring.history.events import EventRecord
from picluster.monitoring.history.holders import Span, State, merge_spans
from picluster.monitoring.history.takeovers import happened_us

FAULTS = (ServiceState.FAILED.value, ServiceState.UNHEALTHY.value)
"""Reasons that may also be reported for a service that has not run before."""
CAUSES = (EventKind.SERVICE_EXITED, EventKind.OUT_OF_MEMORY)
"""These events name a service, but do not say whether it runs."""
SERVICE_DISCOVERY_US = 15_000_000
"""How long a restarted agent may take to find out which services run."""


@frozen_dataclass
class Run:
    """A period in which a service ran on one node."""

    start_us: int
    end_us: int
    node: str
    """The node on which the service ran; empty for a period in which it is unknown whether it ran."""


def measure_service(
    service: str, records: Sequence[EventRecord], since_us: int, until_us: int, *, absent: Collection[str] = ()
) -> Availability:
    """Compute the availability of a service in a period from the recorded events, which should begin earlier. The period is
    from `since_us` to `until_us`, in microseconds since 1970.

    Nodes that are `absent` have no records: the service may have run there until the others lost them.
    """
    records = [record for record in records if record.event.kind not in CAUSES]
    nodes = dict.fromkeys(record.by for record in records if record.event.service == service)
    periods = sorted(
        (run for node in nodes for run in _find_runs(service, node, records, until_us)), key=lambda run: run.start_us
    )
    runs = [run for run in periods if run.node]
    unknown_periods = [run for run in periods if not run.node]
    unknown_periods += [Run(since_us, _find_silent_since_us(node, records, until_us), "") for node in absent]
    unknown_periods.append(Run(since_us, runs[0].start_us if runs else until_us, ""))
    spans = tuple(merge_spans(_runs_to_spans(runs, unknown_periods, since_us, until_us)))
    running_nodes = [span.holder for span in spans if span.state is State.HELD]
    moves = Counter(f"{before} to {after}" for before, after in pairwise(running_nodes) if before != after)
    return Availability(service, spans, dict(moves.most_common()))


def _find_silent_since_us(node: str, records: Iterable[EventRecord], until_us: int) -> int:
    """Return since when the other nodes have received nothing from this node, or `until_us` if they still hear it."""
    peer_records = [record for record in records if record.event.node == node and record.by != node]
    last = max(
        (record for record in peer_records if record.event.kind in (EventKind.PEER_DOWN, EventKind.PEER_UP)), default=None
    )
    return happened_us(last) if last is not None and last.event.kind is EventKind.PEER_DOWN else until_us


def _find_runs(service: str, node: str, records: Sequence[EventRecord], until_us: int) -> Iterator[Run]:
    """Yield the periods in which the service ran on the node, and those between boots for which that is unknown. The latter
    have an empty node. A run that is still going on ends at `until_us`."""
    boots: dict[str, list[EventRecord]] = {}
    for record in records:
        if record.by == node:
            boots.setdefault(record.boot, []).append(record)
    for boot, next_boot in zip_longest(boots.values(), list(boots.values())[1:]):
        end_us = until_us if next_boot is None else boot[-1].at_us
        next_us = until_us if next_boot is None else next_boot[0].at_us
        missed_us = _find_last_heard_us(node, records, end_us, next_us)
        for run in _find_runs_in_boot(
            service, sorted(boot, key=lambda record: (record.uptime_us, record.at_us)), missed_us or end_us
        ):
            yield run
            if run.end_us == end_us and missed_us is None:
                yield Run(end_us, next_us, "")


def _find_runs_in_boot(service: str, records: Sequence[EventRecord], end_us: int) -> Iterator[Run]:
    """Yield the periods in which the service ran, from the records of one boot of one node. A run without a recorded end
    lasts until `end_us`."""
    began_us = records[0].at_us if _was_already_running(service, records) else None
    for number, record in enumerate(records):
        end = None
        if record.event.kind is EventKind.STARTED and not _has_survived_restart(service, records[number:], end_us):
            end = records[max(0, number - 1)]  # the last event of the previous agent
        elif record.event.service == service and record.event.kind is EventKind.SERVICE_DOWN:
            end = record
        elif record.event.service == service and record.event.kind is not EventKind.SERVICE_KILLED and began_us is None:
            began_us = happened_us(record)
        if end is not None and began_us is not None:
            yield Run(began_us, end.at_us, end.by)
            began_us = None
    if began_us is not None:
        yield Run(began_us, end_us, records[0].by)


def _was_already_running(service: str, records: Sequence[EventRecord]) -> bool:
    """Return whether the service ran before the records begin, so that its first event is its end.

    This happens because a full journal loses its oldest events.
    """
    for record in records:
        if record.event.kind is EventKind.STARTED:
            return False
        if record.event.service == service:
            return record.event.kind is EventKind.SERVICE_DOWN and record.event.reason not in FAULTS
    return False


def _has_survived_restart(service: str, records: Sequence[EventRecord], end_us: int) -> bool:
    """Return whether the service still ran after the restart of the agent with which the records begin. It did if an event
    names it within `SERVICE_DISCOVERY_US`. That is also assumed if `end_us`, the end of the observed time, comes sooner."""
    soon_us = records[0].at_us + SERVICE_DISCOVERY_US
    return end_us < soon_us or any(record.event.service == service for record in records if record.at_us < soon_us)


def _find_last_heard_us(node: str, records: Iterable[EventRecord], after_us: int, before_us: int) -> int | None:
    """Return the earliest time from `after_us` to `before_us` at which another node lost contact with the node, or None if
    none did."""
    silence_times = (
        happened_us(record) for record in records if record.event.kind is EventKind.PEER_DOWN and record.event.node == node
    )
    return min((at_us for at_us in silence_times if after_us <= at_us <= before_us), default=None)


def _runs_to_spans(runs: Iterable[Run], unknown_periods: Iterable[Run], since_us: int, until_us: int) -> Iterator[Span]:
    """Convert a service's runs to spans that cover the whole period. Of overlapping runs, the one that started first counts.
    Gaps are outages, except within `unknown_periods`."""
    at_us = since_us
    unknown_periods = sorted(unknown_periods, key=lambda run: run.start_us)
    for run in runs:
        start_us = max(at_us, run.start_us)
        end_us = min(run.end_us, until_us)
        if start_us < end_us:
            yield from _fill_gap(at_us, start_us, unknown_periods)
            yield Span(start_us, end_us, State.HELD, run.node)
            at_us = end_us
    yield from _fill_gap(at_us, until_us, unknown_periods)


def _fill_gap(at_us: int, end_us: int, unknown_periods: Iterable[Run]) -> Iterator[Span]:
    """Yield the spans for the time from `at_us` to `end_us`, which has no known run: unknown within `unknown_periods`, and
    otherwise an outage."""
    for period in unknown_periods:
        start_us = max(at_us, period.start_us)
        known_us = min(end_us, period.end_us)
        if start_us < known_us:
            if at_us < start_us:
                yield Span(at_us, start_us, State.DARK)
            yield Span(start_us, known_us, State.UNKNOWN)
            at_us = known_us
    if at_us < end_us:
        yield Span(at_us, end_us, State.DARK)
