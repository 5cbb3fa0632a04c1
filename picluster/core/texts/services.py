"""Where a service runs, why there, and which node would take over."""

from __future__ import annotations

from collections.abc import Iterable

from picluster.core.model.events import Severity
from picluster.core.model.services import NEEDED_SIGKILL, Run, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, NodeState, ServiceNodeView, ServiceView
from picluster.core.texts.amounts import duration
from picluster.core.texts.copies import DAMAGE_FOUND, ONE_COPY
from picluster.core.texts.moves import told_cause

__all__ = [
    "running_notes",
    "severity",
    "told_failover",
    "told_place",
    "told_reason",
    "told_refusal",
    "told_state",
    "told_successor",
]

NOBODY = "nobody: "
MOST_TELLING = (
    ServiceState.STARTING,
    ServiceState.UNWELL,
    ServiceState.STOPPING,
    ServiceState.FAILED,
    ServiceState.MISSING,
    ServiceState.STOPPED,
)
"""Of a service that does not run: the states on its nodes, the most informative first."""
VERBS = {
    ServiceState.STARTING: "starts on",
    ServiceState.UNWELL: "unwell on",
    ServiceState.STOPPING: "stops on",
    ServiceState.FAILED: "failed on",
}


def severity(service: ServiceView) -> Severity:
    """INFO: it runs on all nodes on which it should."""
    if service.stopped:
        return Severity.WARNING
    if not service.runs_on:
        changing = (ServiceState.STARTING, ServiceState.STOPPING)
        return Severity.WARNING if any(node.state in changing for node in service.nodes) else Severity.BAD
    needs_care = any(" is full" in note or DAMAGE_FOUND in note for note in running_notes(service))
    return Severity.WARNING if needs_care or _missing_copies(service) else Severity.INFO


def told_place(service: ServiceView) -> str:
    """`runs on pi1 for 3 h`, `stopped by hand`, `runs nowhere: pi1 has no /dev/ttyUSB0`."""
    running = [node for node in service.nodes if node.state is ServiceState.RUNNING]
    if service.stopped:
        rest = [node.node for node in service.nodes if node.state in (ServiceState.RUNNING, ServiceState.STOPPING)]
        killed = f"; {NEEDED_SIGKILL}" * any(NEEDED_SIGKILL in node.note for node in service.nodes)
        return f"stopped by hand{f', ends on {_listed(rest)}' if rest else ''}{killed}"
    troubled = [node for node in service.nodes if node.state.is_trouble]
    if running:
        text = f"runs on {_listed(one.node for one in running)} for {duration(min(one.for_s for one in running))}"
        return "; ".join([text, *running_notes(service), *map(told_state, _missing_copies(service) or troubled)])
    telling = min(service.nodes, key=lambda one: MOST_TELLING.index(one.state), default=None)
    if telling is None:
        return "runs nowhere: no node reports it"
    if telling.state in VERBS:
        return _joined(map(told_state, (telling, *troubled)))
    reasons = _joined(told_state(node) for node in service.nodes if node.state is ServiceState.MISSING or node.note)
    return f"runs nowhere{f': {reasons}' if reasons else ''}"


def running_notes(service: ServiceView) -> list[str]:
    """What to know of a service that runs, such as `one copy of its data`."""
    return list(dict.fromkeys(node.note for node in service.nodes if node.state is ServiceState.RUNNING and node.note))


def told_reason(snapshot: ClusterSnapshot, service: ServiceView) -> str:
    """Why it runs there: how its address came to its holder. Empty for a service without an address or stopped by hand."""
    floating = _floating(snapshot, service)
    if floating is None or service.stopped:
        return ""
    if floating.holder is None:
        return f"nobody holds its address {floating.name}"
    move = floating.last_move
    if move is None or not move.previous:
        return f"{floating.name} is held by {floating.holder}"
    return f"{floating.name} moved to {floating.holder} {duration(move.ago_s)} ago because {told_cause(move)}"


def told_failover(snapshot: ClusterSnapshot, service: ServiceView) -> str:
    """`told_successor` as a line for people: `if this Pi fails, pi2 takes over`, or `no failover: ` and the reason."""
    successor = told_successor(snapshot, service)
    if successor.startswith("nobody: "):
        return f"no failover: {successor.removeprefix('nobody: ')}"
    return f"if this Pi fails, {successor}" if successor else ""


def told_successor(snapshot: ClusterSnapshot, service: ServiceView) -> str:
    """What would happen if the node on which it runs, or answers, failed: `pi2 takes over`. Empty where it does not run.
    Services that run once at one address move together, so an app has no successor if its database has none."""
    own = _told_own_successor(snapshot, service)
    if service.run is not Run.ONCE or not own or own.startswith(NOBODY):
        return own
    for other in snapshot.services:
        if other.run is Run.ONCE and other.address == service.address:
            told = _told_own_successor(snapshot, other)
            if told.startswith(NOBODY):
                return f"{NOBODY}{other.name} cannot follow: {told.removeprefix(NOBODY)}"
    return own


def _told_own_successor(snapshot: ClusterSnapshot, service: ServiceView) -> str:
    if service.stopped or not service.runs_on:
        return ""
    floating = _floating(snapshot, service)
    if floating is None:
        rest = service.runs_on[1:]
        return f"{_listed(rest)} {'goes' if len(rest) == 1 else 'go'} on" if rest else "nobody: it runs on no other node"
    if floating.holder is None:
        return ""
    if floating.holder in snapshot.quorum.alive and not snapshot.quorum.may_fail:
        return "nobody: no majority of the voters would be left"
    states = {one.node: one for one in service.nodes}
    heir = next(iter(floating.successors), None)
    if service.run is Run.ONCE and any(node.name == heir and node.maintenance_s is not None for node in snapshot.nodes):
        return f"nobody: {heir} is in maintenance"
    if heir is not None and heir in states and _is_ready(service, states[heir]):
        lone = (note for note in running_notes(service) if ONE_COPY in note)
        return f"nobody: {note}" if (note := next(lone, "")) else f"{heir} takes over"
    others = [name for name in floating.candidates if name != floating.holder]
    reasons = _joined(_told_hindrance(snapshot, name, states.get(name), able=name in floating.successors) for name in others)
    return f"nobody: {reasons or f'{floating.name} has no other candidate'}"


def _is_ready(service: ServiceView, there: ServiceNodeView) -> bool:
    """A service that runs everywhere is not started by a takeover."""
    return there.state is ServiceState.RUNNING if service.run is Run.EVERYWHERE else there.state.able


def told_refusal(snapshot: ClusterSnapshot, address: str, heir: str) -> str:
    """Why that node could not run the services of the address; empty if nothing is known against it. An old copy is no
    reason, since a planned move sends the data first."""
    for service in snapshot.services:
        there = next((report for report in service.nodes if report.node == heir), None)
        if service.address != address or service.stopped or there is None:
            continue
        is_absent = service.run is Run.EVERYWHERE and there.state is ServiceState.STOPPED
        if is_absent or not (there.state.able or there.note.startswith("its newest data is on ")):
            return f"{heir} cannot run {service.name}: {there.note or f'it is {there.state.value} there'}"
    return ""


def _told_hindrance(snapshot: ClusterSnapshot, name: str, there: ServiceNodeView | None, *, able: bool) -> str:
    """Why a candidate could not take over."""
    if not able:
        state = next((node.state for node in snapshot.nodes if node.name == name), NodeState.SILENT)
        if state in (NodeState.HOLDER, NodeState.READY):  # such as one that is handing its own addresses over
            return f"{name} takes no address now"
        return f"{name} is {'on standby' if state is NodeState.STANDBY else state.value}"
    return f"{name} does not report whether it could" if there is None else told_state(there)


def told_state(one: ServiceNodeView) -> str:
    """`failed on pi1: …`, `pi2 has no /dev/ttyUSB0`."""
    if one.state in VERBS:
        return f"{VERBS[one.state]} {one.node}{f': {one.note}' if one.note else ''}"
    if one.note.startswith(("its data ", "its newest data ")):
        return one.note  # the same on all nodes
    if one.note.startswith("no /dev/"):
        return f"{one.node} has {one.note}"
    return f"{one.node}: {one.note or one.state.value}"


def _missing_copies(service: ServiceView) -> list[ServiceNodeView]:
    """The nodes without a running copy, of a service that should run on all of them."""
    everywhere = service.run is Run.EVERYWHERE
    return [node for node in service.nodes if everywhere and node.state is not ServiceState.RUNNING]


def _floating(snapshot: ClusterSnapshot, service: ServiceView) -> FloatingView | None:
    return next((one for one in snapshot.addresses if one.name == service.address), None)


def _listed(names: Iterable[str]) -> str:
    return " and ".join(part for part in ", ".join(names).rsplit(", ", 1) if part)


def _joined(reasons: Iterable[str]) -> str:
    """Each reason once."""
    return "; ".join(dict.fromkeys(reasons))
