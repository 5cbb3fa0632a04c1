"""Reads a node's past: the events in its journal and its history, and the present holders and services from its agent.

A Pi has no clock that runs without power. It boots with the time at which it lost power, and gets the right time seconds
later, when it may already hold an address. So the times of events are corrected by their uptime: in the present boot
relative to now, in earlier boots relative to that boot's last event.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from picluster.agent.clients.agent_client import GetAgentStatus
from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import US_PER_S
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.errors import AccessError, ControlError
from picluster.monitoring.history.events import HISTORY, JOURNAL, EventRecord, JournalDeduplicator, parse_event_record
from picluster.monitoring.history.takeovers import happened_us
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.nodes.shell import Shell

CLOCK = "cat /proc/sys/kernel/random/boot_id /proc/uptime"
READ_HISTORY_S = 120.0
"""How long reading may take: a journal of many months, on a Pi Zero."""
CLOCK_TOLERANCE_US = US_PER_S
"""Larger errors of a clock are corrected; smaller ones come from time synchronisation, or the delay to the node."""


@frozen_dataclass
class NodeHistory:
    told: tuple[EventRecord, ...]
    asked_us: int
    """When the node was asked, by this machine's clock, since 1970."""


@frozen_dataclass
class ClusterHistory:
    """The events of several nodes in one sequence."""

    story: tuple[EventRecord, ...]
    """All event records, in chronological order."""
    since_us: int
    """The time of the first known takeover."""
    until_us: int
    """The time up to which the reports of all nodes are complete."""


class ReadJournalEvents(CommandRequest[tuple[str, ...]]):
    rights = Rights.JOURNAL
    timeout_s = READ_HISTORY_S

    def command(self) -> str:
        return JOURNAL

    def read(self, reply: Reply) -> tuple[str, ...]:
        """Return the lines of the journal. Raises AccessError if journalctl failed."""
        if reply.code:
            raise AccessError(
                f"its journal cannot be read: {reply.lines[-1] if reply.lines else 'journalctl gives no reason'}"
            )
        return reply.lines


class ReadStoredEvents(CommandRequest[tuple[str, ...]]):
    """Read the events that outlast a reboot. Nodes of early releases have none."""

    rights = Rights.JOURNAL
    timeout_s = READ_HISTORY_S

    def command(self) -> str:
        return HISTORY

    def read(self, reply: Reply) -> tuple[str, ...]:
        """Return the lines of the history files; a missing file is no error."""
        return reply.lines


class GetBootClock(CommandRequest[tuple[str, int]]):
    """Get the boot id in the journal's format, and the uptime in microseconds."""

    timeout_s = READ_HISTORY_S

    def command(self) -> str:
        return CLOCK

    def read(self, reply: Reply) -> tuple[str, int]:
        """Return the boot id and the uptime in microseconds, or `("none", 0)` if the reply is malformed."""
        try:
            boot, uptime = reply.lines
            return boot.replace("-", ""), round(float(uptime.split()[0]) * US_PER_S)
        except (ValueError, IndexError):
            return "none", 0


def merge_histories(histories: Sequence[NodeHistory]) -> ClusterHistory:
    """Merge the histories of one or more nodes into one sequence, in chronological order."""
    records = tuple(sorted(record for history in histories for record in history.told))
    until_us = min(history.asked_us for history in histories)
    takeover_times = (happened_us(record) for record in records if record.event.kind in (EventKind.TOOK, EventKind.HELD))
    return ClusterHistory(records, min(takeover_times, default=until_us), until_us)


def fetch_node_history(shell: Shell, node: str) -> NodeHistory:
    """Fetch one node's past events from its journal and stored history, with corrected times, and add events for its present
    state if its agent answers. Duplicates and events about a board's power are left out.

    Raises AccessError if the node's journal cannot be read.
    """
    journal_lines = send(shell, ReadJournalEvents())
    stored_lines = send(shell, ReadStoredEvents())
    boot, uptime_us = send(shell, GetBootClock())
    now_us = round(time.time() * US_PER_S)
    deduplicator = JournalDeduplicator()
    events = [
        record
        for line in (*stored_lines, *journal_lines)
        if (record := parse_event_record(node, line)) is not None and deduplicator.is_new(record)
    ]
    # Events about a board's power are no sign of its agent.
    agent_records = [record for record in events if record.event.kind is not EventKind.POWER]
    with_journal_boots = [replace(record, boot=deduplicator.boots.get(record.boot, record.boot)) for record in agent_records]
    records = _correct_times(with_journal_boots, {boot: now_us - uptime_us})
    with suppress(ControlError):
        present = _make_current_state_events(send(shell, GetAgentStatus()).cluster, node)
        records += [EventRecord(now_us, node, event, boot, uptime_us) for event in present]
    return NodeHistory(tuple(records), now_us)


def _correct_times(events: Sequence[EventRecord], booted_us: Mapping[str, int]) -> list[EventRecord]:
    """Return the events with wrong wall-clock times corrected from their uptimes.

    `booted_us` has the start time of each boot for which it is known exactly.
    """
    last_by_boot = {record.boot: record for record in sorted(events, key=lambda record: record.uptime_us)}
    began_us = {boot: record.at_us - record.uptime_us for boot, record in last_by_boot.items()} | dict(booted_us)
    corrected_times = ((record, began_us[record.boot] + record.uptime_us) for record in events)
    return [
        replace(record, at_us=at_us) if abs(at_us - record.at_us) > CLOCK_TOLERANCE_US else record
        for record, at_us in corrected_times
    ]


def _make_current_state_events(cluster: ClusterSnapshot, node: str) -> Iterator[Event]:
    """Yield events for the present holders and the node's running services, since a full journal may have lost the real
    ones."""
    for service in cluster.services:
        for report in service.nodes:
            if report.node == node and report.state is ServiceState.RUNNING:
                yield Event(EventKind.SERVICE_UP, Severity.INFO, "", ago_ms=report.for_s * 1e3, service=service.name)
    for floating in cluster.addresses:
        move = floating.last_move
        if floating.holder and move is not None:
            fields = (floating.name, floating.holder, move.cause, move.outage_ms, move.ago_s * 1e3, move.previous)
            yield Event(EventKind.HELD, Severity.INFO, "", *fields)
