"""Where a service runs, why there, and which node would take over."""

from __future__ import annotations

from collections.abc import Iterable

from picluster.core.app_marks import describe_absence
from picluster.core.conditions.fitness import judge_fitness
from picluster.core.conditions.reasons import Code, describe_reasons
from picluster.core.conditions.service_health import STATES_BY_RELEVANCE, list_missing_instances
from picluster.core.conditions.successors import Succession, predict_service_succession
from picluster.core.model.messages import Cause
from picluster.core.model.serialization import Plain
from picluster.core.model.services import RehearsalOutcome, ServiceState
from picluster.core.model.snapshot import STATE_PHRASES, ClusterSnapshot, ServiceNodeView, ServiceView
from picluster.core.stop_owners import describe_owner
from picluster.core.texts.amounts import format_duration, join_with_and
from picluster.core.texts.moves import describe_cause


def describe_down_sites(service: ServiceView) -> str:
    return f"{join_with_and(service.down_sites)} {'are' if service.down_sites[1:] else 'is'} down"


def describe_stop(service: ServiceView) -> str:
    """Return the words that follow the name of a stopped service in a sentence."""
    if service.stopped_for and not service.absence:
        return f"is stopped for {describe_owner(service.stopped_for)}"
    return describe_absence(service.absence) if service.absence else "was stopped by hand"


def describe_place(service: ServiceView) -> str:
    """Say where the service runs, or why it does not: `runs on pi1, up 3 h`, `stopped by hand`, `runs nowhere: pi1 has no
    /dev/ttyUSB0`."""
    running_reports = [node for node in service.nodes if node.state is ServiceState.RUNNING]
    if service.stopped:
        stopping_nodes = [node.node for node in service.nodes if node.state in (ServiceState.RUNNING, ServiceState.STOPPING)]
        kill_reasons = filter(None, (report.find_reason(Code.NEEDED_SIGKILL) for report in service.nodes))
        cause = f"stopped for {describe_owner(service.stopped_for)}" if service.stopped_for else "stopped by hand"
        cause = describe_absence(service.absence) if service.absence else cause
        return _join_unique(
            (f"{cause}{f', stopping on {join_with_and(stopping_nodes)}' if stopping_nodes else ''}", *kill_reasons)
        )
    troubled_reports = [node for node in service.nodes if node.state.is_trouble]
    if running_reports:
        shortest_uptime = format_duration(min(report.for_s for report in running_reports))
        text = f"runs on {join_with_and(service.runs_on)}, up {shortest_uptime}"
        sites = [describe_down_sites(service)] if service.down_sites else []
        reasons_to_show = (reason for reason in service.running_reasons if reason.code is not Code.SITE_DOWN)
        return _join_unique((text, *sites, *reasons_to_show, *(list_missing_instances(service) or troubled_reports)))
    decisive = min(service.nodes, key=lambda report: STATES_BY_RELEVANCE.index(report.state), default=None)
    if decisive is None:
        return "runs nowhere: no node reports it"
    if decisive.state in STATE_PHRASES:
        return _join_unique((decisive, *troubled_reports))
    reasons = _join_unique(report for report in service.nodes if report.state is ServiceState.MISSING or report.reasons)
    return f"runs nowhere{f': {reasons}' if reasons else ''}"


def describe_reason(snapshot: ClusterSnapshot, service: ServiceView) -> str:
    """Say why the service runs where it does, by how its address came to its holder. Return "" for a service that has no
    address or is stopped."""
    floating = snapshot.find_address(service.address)
    if floating is None or service.stopped:
        return ""
    if floating.holder is None:
        return f"no node holds its address {floating.name}"
    is_of_another_app = floating.name != service.app_name and any(one.app == floating.name for one in snapshot.services)
    subject = f"its address {floating.address}" if is_of_another_app else floating.name
    move = floating.last_move
    if move is None or not move.previous:
        return f"{subject} is held by {floating.holder}"
    cause = describe_cause(move)
    if move.cause == Cause.UNFIT.value and predict_service_succession(snapshot, service).successor == move.previous:
        cause = f"{move.previous} was not ready at the time; it is now"
    return f"{subject} moved to {floating.holder} {format_duration(move.ago_s)} ago because {cause}"


def describe_failover(snapshot: ClusterSnapshot, service: ServiceView) -> str:
    """Say `if this Pi fails, pi2 takes over`, or `no failover: ` and the reason. Return "" if the service does not run."""
    takeover = predict_service_succession(snapshot, service)
    if takeover.successor:
        return (
            f"if this Pi fails, {describe_takeover(takeover) if takeover.verdict else describe_successor(snapshot, service)}"
        )
    return takeover.hindrance and describe_takeover(takeover)


def describe_takeover(takeover: Succession) -> str:
    """Say `pi2 takes over: rehearsed 3 d ago, took 7 s to start`, or `no failover: ` and the reason."""
    if not takeover.successor:
        return f"no failover: {takeover.hindrance or 'no node holds its address'}"
    if takeover.doubts:
        return f"{takeover.successor} takes over, but may fail: {describe_reasons(takeover.doubts)}"
    return f"{takeover.successor} takes over{f': {takeover.verdict.text}' if takeover.verdict else ''}"


def build_takeover_json(takeover: Succession) -> dict[str, Plain]:
    """Return a service's successor and the result of its last rehearsal as JSON data."""
    verdict = takeover.verdict
    rehearsal = verdict.rehearsal if verdict else None
    return {
        "successor": takeover.successor or None,
        "proof": verdict.proof.value if verdict else None,
        "text": describe_takeover(takeover) if takeover.successor or takeover.hindrance else "",
        "age_s": rehearsal.age_s if rehearsal else None,
        "ready_s": rehearsal.ready_ms / 1_000 if rehearsal and rehearsal.outcome is RehearsalOutcome.PASSED else None,
        "fresh_layers": [],  # scripts for 0.9.0 may read it
        "lines": [*rehearsal.lines] if rehearsal else [],
    }


def describe_successor(snapshot: ClusterSnapshot, service: ServiceView) -> str:
    """Say what would happen if the service's node failed, such as `pi2 takes over`. Return "" if the service does not
    run."""
    takeover = predict_service_succession(snapshot, service)
    other_nodes = service.runs_on[1:]
    if not takeover.successor:
        return takeover.hindrance and f"nobody: {takeover.hindrance}"
    if snapshot.find_address(service.address):
        return describe_takeover(takeover) if takeover.doubts else f"{takeover.successor} takes over"
    return f"{join_with_and(other_nodes)} {'goes' if len(other_nodes) == 1 else 'go'} on"


def describe_refusal(snapshot: ClusterSnapshot, address: str, target: str) -> str:
    """Say why the node `target` could not run a service of the address, or return "" if nothing is known against it. Only
    the first such service is named, and stopped ones do not count. An old copy is no reason, since a planned move sends the
    data first."""
    for service in snapshot.services:
        report = service.report_of(target)
        if service.address != address or service.stopped or report is None:
            continue
        if not judge_fitness(service, target).allows_move:
            return f"{target} cannot run {service.name}: {report.note or f'it is {report.state.value} there'}"
    return ""


def describe_state(report: ServiceNodeView) -> str:
    """Describe a service's state on one node, such as `failed on pi1: …`."""
    return str(report)


def _join_unique(parts: Iterable[object]) -> str:
    """Join the texts of the parts with semicolons, without duplicates."""
    return "; ".join(dict.fromkeys(map(str, parts)))
