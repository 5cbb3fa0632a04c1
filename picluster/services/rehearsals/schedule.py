"""Which takeover a node rehearses next."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence

from picluster.core.conditions.fitness import ServiceFitness, judge_fitness
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.rehearsals import (
    Proof,
    find_control_rehearsal,
    find_node_rehearsal,
    is_failure_confirmed,
    judge_takeover_rehearsal,
)
from picluster.core.model.services import Rehearsal, RehearsalOutcome, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, ServiceView

WEEK_S = 7 * 86_400
DAY_S = 86_400
RETRY_S = 600
"""The first pause after a failure or an obstacle. It doubles with each attempt, up to a day."""
COPIED_S = 5
"""The age of a copy may have been reported so long ago."""
BOOTED_S = 300
"""Rehearsals that can wait are left until a node has been up for this long."""
STEADY_S = 120
"""A container that was left out of a rehearsal has recovered when it has run for so long."""
CHANGING = (ServiceState.STARTING, ServiceState.STOPPING)


def group_rehearsed_services(snapshot: ClusterSnapshot) -> dict[str, list[ServiceView]]:
    """Return the services that are set to be rehearsed, grouped by app. A service outside any app is its own group."""
    parts_by_app: dict[str, list[ServiceView]] = {}
    for view in snapshot.services:
        if view.is_rehearsed:
            parts_by_app.setdefault(view.app_name, []).append(view)
    return parts_by_app


def find_app_holder(parts: Sequence[ServiceView]) -> str:
    """Return the node on which all main parts of the app run well, or an empty string if there is none."""
    node_sets = {part.runs_on for part in parts if not part.is_side_part}
    return "".join(node_sets.pop()[:1]) if len(node_sets) == 1 else ""


def can_take_over_app(parts: Sequence[ServiceView], node: str) -> bool:
    return all(judge_fitness(part, node) is ServiceFitness.READY for part in parts)


def choose_next_rehearsal(
    snapshot: ClusterSnapshot, node: str, paused: Collection[str] = (), interrupted: Collection[str] = ()
) -> str:
    """Return the app that this node should rehearse now, or an empty string if none is due or the node is busy.

    Rehearsals that somebody may wait for come first. The apps in `paused` are skipped. So are those whose last rehearsal
    was `interrupted`, unless the owner asks for one, or the app has a new version.
    """
    if _explain_busy_node(snapshot, node):
        return ""
    urgencies = {
        name: _rate_urgency(parts, node)
        for name, parts in group_rehearsed_services(snapshot).items()
        if name not in paused
        if name not in interrupted or (last := find_node_rehearsal(parts[0], node)) is None or last.is_asked
    }
    uptime_s = next(view.uptime_s or 0 for view in snapshot.nodes if view.name == node)
    min_urgency = 1 if uptime_s >= BOOTED_S else 2
    return max((name for name in urgencies if urgencies[name] >= min_urgency), key=urgencies.__getitem__, default="")


def explain_delay(snapshot: ClusterSnapshot, parts: Sequence[ServiceView], node: str) -> str:
    """Return why the node does not begin the app's rehearsal, or an empty string if nothing is known to hold it up."""
    return _explain_busy_node(snapshot, node) or _explain_unready_app(parts)


def _explain_busy_node(snapshot: ClusterSnapshot, node: str) -> str:
    node_view = next((view for view in snapshot.nodes if view.name == node), None)
    if node_view is None or node_view.state not in (NodeState.HOLDER, NodeState.READY, NodeState.DEGRADED):
        return f"{node} is {node_view.state.value if node_view else 'unknown'}"
    if node_view.maintenance_s is not None:
        return f"{node} is in maintenance"
    for view in snapshot.services:
        if (report := view.report_of(node)) and report.state in CHANGING and report.for_s < BOOTED_S:
            return f"{view.name} is {report.state.value} on {node}"
    return ""


def _explain_unready_app(parts: Sequence[ServiceView]) -> str:
    """The app has to run on one node."""
    holder = find_app_holder(parts)
    if _is_starting(parts, holder):
        return f"it is starting on {holder}"
    return "" if _is_copied_since_start(parts) else "its data has not been copied since its start"


def list_missing_devices(snapshot: ClusterSnapshot, exists: Callable[[str], bool]) -> dict[str, str]:
    """Return by app which device it uses where it runs, and would not find on this node."""
    return {
        view.app_name: f"{view.name} uses {path}, which is missing there"
        for view in snapshot.services
        for reason in view.running_reasons
        for path in reason.values[:1]
        if reason.code is Code.USES_DEVICE and not exists(path)
    }


def has_pending_verdict(parts: Sequence[ServiceView]) -> bool:
    return any(list_nodes_without_verdict(parts))


def list_nodes_without_verdict(parts: Sequence[ServiceView]) -> Iterator[str]:
    """Yield the nodes that could take the app over, and for which the verdict of a rehearsal is still to come."""
    nodes = [report.node for report in parts[0].nodes if find_app_holder(parts) and can_take_over_app(parts, report.node)]
    for node in nodes:
        verdict = judge_takeover_rehearsal(parts[0], node)
        if verdict and (verdict.proof is Proof.PENDING or (verdict.rehearsal and verdict.rehearsal.is_asked)):
            yield node


def list_apps_left_to_others(snapshot: ClusterSnapshot, node: str) -> Iterator[str]:
    """Yield the apps that have failed their rehearsal on this node, while another node could take them over."""
    for name, parts in group_rehearsed_services(snapshot).items():
        floating = snapshot.find_address(parts[0].address)
        ready_successors = [other for other in (floating.successors if floating else ()) if can_take_over_app(parts, other)]
        if _has_failed_rehearsal(parts[0], node) and not all(
            _has_failed_rehearsal(parts[0], other) for other in ready_successors
        ):
            yield name


def _has_failed_rehearsal(service: ServiceView, node: str) -> bool:
    return (verdict := judge_takeover_rehearsal(service, node)) is not None and verdict.proof is Proof.FAILED


def _rate_urgency(parts: Sequence[ServiceView], node: str) -> int:
    """Return how urgent the app's rehearsal on this node is. 0: not due; 1: due, but it can wait; 2: a verdict depends on
    it."""
    service = parts[0]
    holder = find_app_holder(parts)
    last = find_node_rehearsal(parts[0], node)
    if not holder or any(part.stopped for part in parts):
        return 0
    if holder == node:
        return _rate_control_urgency(parts, last)
    if not can_take_over_app(parts, node) or _explain_unready_app(parts):
        return 0
    if (
        last is None
        or last.is_asked
        or (last.outcome is RehearsalOutcome.FAILED and last.attempts == 1 and is_failure_confirmed(service, last))
    ):
        return 2
    if any(part.name in last.excused and _runs_steadily(part, holder) for part in parts):
        return 2
    is_retried = (last.outcome is RehearsalOutcome.SKIPPED and not last.answered) or _has_failed_rehearsal(service, node)
    return int(last.is_outdated or last.age_s >= (_compute_retry_pause_s(last) if is_retried else WEEK_S))


def _rate_control_urgency(parts: Sequence[ServiceView], last: Rehearsal | None) -> int:
    """Return how urgent a control rehearsal on the app's holder is. 0: not due; 1: it can wait; 2: a verdict depends on it.

    A control shows whether a failure on another node is that node's fault. `last` is the holder's last rehearsal.
    """
    service = parts[0]
    failures = [
        other
        for other in service.rehearsals
        if other is not last
        and other.outcome is RehearsalOutcome.FAILED
        and not other.ran_here
        and not is_failure_confirmed(service, other)
    ]
    if any(find_control_rehearsal(service, failure) is None for failure in failures):
        return 2
    if last is None:
        return 0
    is_disproved = last.outcome is RehearsalOutcome.FAILED and not last.ran_here
    return int(
        is_disproved
        or bool(failures and last.outcome is RehearsalOutcome.SKIPPED and last.age_s >= _compute_retry_pause_s(last))
    )


def _compute_retry_pause_s(last: Rehearsal) -> int:
    """Return the seconds until a failed or skipped rehearsal is repeated. They double with each attempt, up to a day."""
    return min(DAY_S, RETRY_S << min(last.attempts - 1, 8))


def _is_starting(parts: Sequence[ServiceView], holder: str) -> bool:
    """Return whether a part of the app is just starting on the holder, so that it is still unknown which containers
    work."""
    reports = filter(None, (part.report_of(holder) for part in parts))
    return any(report.state is ServiceState.STARTING and report.for_s < BOOTED_S for report in reports)


def _runs_steadily(part: ServiceView, holder: str) -> bool:
    report = part.report_of(holder)
    return report is not None and report.state is ServiceState.RUNNING and report.for_s >= STEADY_S


def _is_copied_since_start(parts: Sequence[ServiceView]) -> bool:
    """Return whether the copies of the app's data were made after its start. An earlier copy may have half a database."""
    main_parts = (part for part in parts if not part.is_side_part)
    runs_s = min(report.for_s for part in main_parts for report in part.nodes if report.state is ServiceState.RUNNING)
    ages_s = [part.data.copy_age_s for part in parts if part.data and part.data.copied and not part.data.mirrored]
    return all(age_s is not None and age_s + COPIED_S <= runs_s for age_s in ages_s)
