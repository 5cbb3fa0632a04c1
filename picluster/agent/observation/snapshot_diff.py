"""Describes the changes between two snapshots of the cluster as text. Pure.

An observer receives no events, only states; the events follow from the differences.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from picluster.core.conditions.reasons import Code
from picluster.core.model.events import Severity
from picluster.core.model.services import Exit, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, NodeState, NodeView, ServiceNodeView, ServiceView
from picluster.core.texts.amounts import format_duration
from picluster.core.texts.exits import describe_exit
from picluster.core.texts.services import describe_move, describe_stop

_STATE_MESSAGES = {
    NodeState.STANDBY: (Severity.INFO, "is on standby"),
    NodeState.DEGRADED: (Severity.WARNING, "is unfit: {note}"),
    NodeState.NO_QUORUM: (Severity.BAD, "cannot reach a majority"),
    NodeState.LEFT: (Severity.INFO, "was stopped"),
    NodeState.SILENT: (Severity.BAD, "fell silent: no power, no network, or hung"),
}
JUST_NOW_S = 1.0
"""A move within this time is reported even by an observer that has just joined."""
_WELL = (NodeState.HOLDER, NodeState.READY, NodeState.WITNESS)
_AWAY = (NodeState.SILENT, NodeState.LEFT, NodeState.STARTING)


class ClusterChange(NamedTuple):
    """One change of the cluster, as a sentence for users."""

    severity: Severity
    text: str
    ago_s: float = 0.0
    """How long ago it happened."""


class SnapshotDiff:
    """Compares each snapshot with the previous one."""

    def __init__(self) -> None:
        self._nodes: dict[str, NodeView] = {}
        self._addresses: dict[str, FloatingView] = {}
        self._quorum = True
        self._services: dict[str, ServiceView] = {}
        self._exits_s: dict[tuple[str, str], float] = {}
        """The time of the last exit that was reported, by service and node."""

    def compare(self, snapshot: ClusterSnapshot, *, arriving: bool = False) -> list[ClusterChange]:
        """Return the changes since the previous snapshot, and remember this one.

        While an observer is `arriving`, nodes that appear and addresses that are held are not reported, since they were
        there before. For a vacant address, the state with its last holder stays remembered.
        """
        changes = [
            *self._describe_node_changes(snapshot, arriving),
            *self._describe_address_moves(snapshot, arriving),
            *self._describe_quorum_change(snapshot, arriving),
            *self._describe_service_changes(snapshot, arriving),
        ]
        self._services = {service.name: service for service in snapshot.services}
        self._nodes = {node.name: self._choose_baseline(node) for node in snapshot.nodes}
        self._addresses = {
            floating.name: floating if floating.holder else self._addresses.get(floating.name, floating)
            for floating in snapshot.addresses
        }
        self._quorum = snapshot.quorum.is_held
        return changes

    def _choose_baseline(self, node: NodeView) -> NodeView:
        """Return the view of the node to compare with next time: the old one while an absent node is starting, else the new.

        So a node that returns is reported only when it is up.
        """
        before = self._nodes.get(node.name, node)
        return before if node.state is NodeState.STARTING and before.state in _AWAY else node

    def _describe_node_changes(self, snapshot: ClusterSnapshot, arriving: bool) -> Iterator[ClusterChange]:
        """Yield a message for each node whose packet loss has changed since the previous snapshot, or that has gone, become
        unhealthy, returned or recovered. Returns are left out while the observer is `arriving`."""
        for node in snapshot.nodes:
            before = self._nodes.get(node.name)
            yield from _describe_link_change(before, node)
            if before is None or before.state is node.state:
                continue
            if node.state is NodeState.SILENT and node.heard_s is None:
                yield ClusterChange(Severity.BAD, f"{node.name} is not responding: no power, no network, or no agent")
            elif node.state in _STATE_MESSAGES:
                severity, template = _STATE_MESSAGES[node.state]
                # A node counts as silent only after some missing heartbeats; its address has moved long before.
                ago_s = (node.heard_s or 0.0) if node.state is NodeState.SILENT else 0.0
                yield ClusterChange(severity, f"{node.name} {template.format(note=node.note or 'no reason given')}", ago_s)
            elif before.state in _AWAY and node.state not in _AWAY and not arriving:
                yield ClusterChange(Severity.INFO, f"{node.name} {_describe_return(before, node)}")
            elif before.state not in _WELL and before.state not in _AWAY:
                yield ClusterChange(Severity.INFO, f"{node.name} is healthy again")

    def _describe_address_moves(self, snapshot: ClusterSnapshot, arriving: bool) -> Iterator[ClusterChange]:
        """Yield a message for each floating address that has a new holder. While the observer is `arriving`, only moves
        within the last `JUST_NOW_S` count."""
        for floating in snapshot.addresses:
            before = self._addresses.get(floating.name)
            if before is None or floating.holder == before.holder or floating.last_move is None:
                continue
            if not arriving or floating.last_move.ago_s < JUST_NOW_S:
                yield ClusterChange(Severity.INFO, describe_move(floating), floating.last_move.ago_s)

    def _describe_quorum_change(self, snapshot: ClusterSnapshot, arriving: bool) -> Iterator[ClusterChange]:
        """Yield a message if the quorum was lost or regained, but none while the observer is `arriving`, that is, has only
        just joined."""
        quorum = snapshot.quorum
        if quorum.is_held == self._quorum or arriving:
            return
        count = f"{len(quorum.alive)} of {len(quorum.voters)} votes, {quorum.needed} needed"
        yield (
            ClusterChange(Severity.INFO, f"majority restored: {count}")
            if quorum.is_held
            else ClusterChange(Severity.BAD, f"no majority: {count}")
        )

    def _describe_service_changes(self, snapshot: ClusterSnapshot, arriving: bool) -> Iterator[ClusterChange]:
        """Yield a message for each service that was stopped by an order, has started or is in trouble. While the observer is
        `arriving`, only such stops and recent crashes are reported.

        If a service ended because its node did, only the node is reported.
        """
        for service in snapshot.services:
            before = self._services.get(service.name, service)
            if service.stopped and not before.stopped:
                yield ClusterChange(Severity.INFO, f"{service.name} {describe_stop(service)}")
            states = {node.node: node.state for node in before.nodes}
            for report in service.nodes:
                if ending := self._take_new_crash(report):
                    text = f"{service.name} {describe_exit(ending)} on {report.node}"
                    yield ClusterChange(Severity.WARNING, text, ending.ago_s)
                if arriving or report.state is states.get(report.node):
                    continue
                if report.state is ServiceState.RUNNING:
                    yield ClusterChange(Severity.INFO, f"{service.name} runs on {report.node}", report.for_s)
                elif report.state.is_trouble:
                    yield ClusterChange(Severity.BAD, f"{service.name} {report}")

    def _take_new_crash(self, report: ServiceNodeView) -> Exit | None:
        ending = report.last_exit
        if not (ending and ending.is_recent_crash) or self._exits_s.get((ending.service, report.node)) == ending.at_s:
            return None
        self._exits_s[ending.service, report.node] = ending.at_s
        return ending


def _describe_link_change(before: NodeView | None, node: NodeView) -> Iterator[ClusterChange]:
    """Yield a message if the node's link has begun or ceased to lose packets."""
    if before is not None and before.has_reason(Code.LINK_LOSSY) != node.has_reason(Code.LINK_LOSSY):
        if node.has_reason(Code.LINK_LOSSY):
            yield ClusterChange(Severity.WARNING, f"{node.name}: {node.note}")
        else:
            yield ClusterChange(Severity.INFO, f"{node.name}: its link no longer loses packets")


def _describe_return(before: NodeView, node: NodeView) -> str:
    """Return a text such as "is back after 5 s: its agent has restarted" for a node that has returned.

    The uptime of its agent shows whether it had ended or was only unreachable.
    """
    if before.state is NodeState.STARTING:
        return "is online"
    if before.state is not NodeState.SILENT or before.heard_s is None or node.uptime_s is None:
        return "is back"
    cause = "its agent was cut off or hung" if node.uptime_s > before.heard_s else "its agent has restarted"
    return f"is back after {format_duration(before.heard_s)}: {cause}"
