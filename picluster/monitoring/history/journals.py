"""Reads a node's past: the events in its journal and its history, and the present holders and services from its agent.

A Pi has no clock that runs without power. It boots with the time at which it lost power, and gets the right time seconds
later, when it may already hold an address. So the times of events are corrected by their uptime: in the present boot
relative to now, in earlier boots relative to that boot's last event.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from picluster.agent.clients.agent_client import GetAgentStatus
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.units import US_PER_S
from picluster.errors import AccessError, ControlError
from picluster.monitoring.history.events import HISTORY, JOURNAL, Once, Told, read_told
from picluster.monitoring.history.takeovers import happened_us
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.nodes.shell import Shell

CLOCK = "cat /proc/sys/kernel/random/boot_id /proc/uptime"
PATIENCE_S = 120.0
"""How long reading may take: a journal of many months, on a Pi Zero."""
WRONG_US = US_PER_S
"""Larger errors of a clock are corrected; smaller ones come from time synchronisation, or the delay to the node."""


@dataclass(frozen=True, slots=True)
class NodeHistory:
    told: tuple[Told, ...]
    asked_us: int
    """When the node was asked, by this machine's clock, since 1970."""


@dataclass(frozen=True, slots=True)
class Past:
    """The events of several nodes in one sequence."""

    story: tuple[Told, ...]
    since_us: int
    """The first known takeover."""
    until_us: int
    """Up to then the reports of all nodes are complete."""


class ReadJournalEvents(CommandRequest[tuple[str, ...]]):
    """Read the journal's entries that are events."""

    rights = Rights.JOURNAL
    timeout_s = PATIENCE_S

    def command(self) -> str:
        return JOURNAL

    def read(self, reply: Reply) -> tuple[str, ...]:
        if reply.code:
            raise AccessError(
                f"its journal cannot be read: {reply.lines[-1] if reply.lines else 'journalctl gives no reason'}"
            )
        return reply.lines


class ReadStoredEvents(CommandRequest[tuple[str, ...]]):
    """Read the events that outlast a reboot. Nodes of early releases have none."""

    rights = Rights.JOURNAL
    timeout_s = PATIENCE_S

    def command(self) -> str:
        return HISTORY

    def read(self, reply: Reply) -> tuple[str, ...]:
        return reply.lines


class GetBootClock(CommandRequest[tuple[str, int]]):
    """Get the boot id in the journal's format, and the uptime in microseconds."""

    timeout_s = PATIENCE_S

    def command(self) -> str:
        return CLOCK

    def read(self, reply: Reply) -> tuple[str, int]:
        try:
            boot, uptime = reply.lines
            return boot.replace("-", ""), round(float(uptime.split()[0]) * US_PER_S)
        except (ValueError, IndexError):
            return "none", 0


def together(recollections: Sequence[NodeHistory]) -> Past:
    """Merge the histories of one or more nodes."""
    story = tuple(sorted(told for recollection in recollections for told in recollection.told))
    until_us = min(recollection.asked_us for recollection in recollections)
    takings = (happened_us(told) for told in story if told.event.kind in (EventKind.TOOK, EventKind.HELD))
    return Past(story, min(takings, default=until_us), until_us)


def recall(shell: Shell, node: str) -> NodeHistory:
    """Read one node's history. Raises AccessError if its journal cannot be read."""
    lines = send(shell, ReadJournalEvents())
    kept = send(shell, ReadStoredEvents())
    boot, uptime_us = send(shell, GetBootClock())
    now_us = round(time.time() * US_PER_S)
    once = Once()
    events = [told for line in (*kept, *lines) if (told := read_told(node, line)) is not None and once.is_new(told)]
    # Events about a board's power are no sign of its agent.
    by_agents = [told for told in events if told.event.kind is not EventKind.POWER]
    named = [replace(told, boot=once.boots.get(told.boot, told.boot)) for told in by_agents]
    past = _dated(named, {boot: now_us - uptime_us})
    with suppress(ControlError):
        present = _present(send(shell, GetAgentStatus()).cluster, node)
        past += [Told(now_us, node, event, boot, uptime_us) for event in present]
    return NodeHistory(tuple(past), now_us)


def _dated(events: Sequence[Told], booted_us: Mapping[str, int]) -> list[Told]:
    """The events with corrected times. `booted_us`: the beginnings of boots that are known exactly."""
    last = {told.boot: told for told in sorted(events, key=lambda told: told.uptime_us)}
    began_us = {boot: told.at_us - told.uptime_us for boot, told in last.items()} | dict(booted_us)
    dated = ((told, began_us[told.boot] + told.uptime_us) for told in events)
    return [replace(told, at_us=at_us) if abs(at_us - told.at_us) > WRONG_US else told for told, at_us in dated]


def _present(cluster: ClusterSnapshot, node: str) -> Iterator[Event]:
    """The present holders and running services as events: a full journal may have lost the old ones."""
    for service in cluster.services:
        for report in service.nodes:
            if report.node == node and report.state is ServiceState.RUNNING:
                yield Event(EventKind.SERVICE_UP, Severity.INFO, "", ago_ms=report.for_s * 1e3, service=service.name)
    for floating in cluster.addresses:
        move = floating.last_move
        if floating.holder and move is not None:
            what = (floating.name, floating.holder, move.cause, move.outage_ms, move.ago_s * 1e3, move.previous)
            yield Event(EventKind.HELD, Severity.INFO, "", *what)
