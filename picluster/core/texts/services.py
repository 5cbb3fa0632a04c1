"""Where a service runs, how and why its address came there, and which node would take over."""

from __future__ import annotations

import math
from collections.abc import Iterable

from picluster.core.app_marks import describe_absence
from picluster.core.conditions.fitness import judge_fitness
from picluster.core.conditions.reasons import Code, describe_reasons
from picluster.core.conditions.service_health import STATES_BY_RELEVANCE, list_missing_instances
from picluster.core.conditions.successors import Succession, predict_service_succession
from picluster.core.model.messages import Cause
from picluster.core.model.serialization import Plain
from picluster.core.model.services import RehearsalOutcome, ServiceState
from picluster.core.model.snapshot import (
    STATE_PHRASES,
    ClusterSnapshot,
    FloatingView,
    MoveView,
    ServiceNodeView,
    ServiceView,
)
from picluster.core.stop_owners import describe_owner
from picluster.core.texts.amounts import format_duration, format_milliseconds, join_with_and

_CAUSES = {
    Cause.FIRST.value: "no other Pi is known to have had it",
    Cause.SILENCE.value: "{previous} fell silent",
    Cause.STOPPED.value: "{previous} was stopped",
    Cause.STANDBY.value: "{previous} was put on standby",
    Cause.UNFIT.value: "{previous} could no longer hold it",
    Cause.MOVED.value: "a move was requested",
    Cause.FAILBACK.value: "the preferred node {holder} is back",
    Cause.EXPIRED.value: "{previous} lost contact with the others",
}

HANDOVER_CAUSES = (Cause.MOVED.value, Cause.STANDBY.value, Cause.FAILBACK.value, Cause.STOPPED.value)
LONG_OUTAGE_MS = 10_000
"""Longer outages are shown in seconds."""
PRECISIONS_MS = ((10, 0.1), (1_000, 1), (10_000, 100), (120_000, 1_000), (7_200_000, 60_000), (172_800_000, 3_600_000))
"""Up to which length `format_milliseconds` has which precision."""


def describe_move(floating: FloatingView) -> str:
    """Describe the last move of an address, such as `web → pi3 after 148 ms: pi1 fell silent`. If no move is known, say that
    nobody holds it."""
    move = floating.last_move
    if move is None:
        return f"{floating.name}: on no Pi"
    after = ""
    if move.previous and (gap_ms := measure_move_ms(move)):
        is_short = gap_ms < LONG_OUTAGE_MS
        after = f" after {math.ceil(gap_ms)} ms" if is_short else f" after {math.ceil(gap_ms / 100) / 10:.1f} s"
    return f"{floating.name} → {move.holder}{after}: {describe_cause(move)}"


def describe_cause(move: MoveView) -> str:
    """Say why the address moved. A cause that this version does not know is shown as received."""
    template = _CAUSES.get(move.cause)
    return (
        move.cause if template is None else template.format(previous=move.previous or "the previous Pi", holder=move.holder)
    )


def measure_move_ms(move: MoveView) -> float | None:
    """Return how long the move took, from the previous holder's last sign until the new one answered.

    Return None if that time is not the whole gap. The new holder cannot time how long services took to stop, nor how long
    a holder was cut off before it gave up.
    """
    if move.start_ms is None or not move.outage_ms:
        return None
    is_whole = move.cause == Cause.SILENCE.value or (move.cause in HANDOVER_CAUSES and not move.start_ms)
    return move.outage_ms + move.start_ms if is_whole else None


def measure_gap_ms(floating: FloatingView) -> float | None:
    """Return the time of the address's last move, as `measure_move_ms` does. A silence of much less than a lease is not
    believed: it counts from a rival's failed claim."""
    move = floating.last_move
    if move is None or (move.cause == Cause.SILENCE.value and move.outage_ms <= floating.lease_ms / 2):
        return None
    return measure_move_ms(move)


def format_outage(outage_ms: float) -> str:
    """Format an outage as `format_milliseconds` does, but rounded up."""
    step_ms = next((step_ms for limit_ms, step_ms in PRECISIONS_MS if outage_ms < limit_ms), 86_400_000)
    return format_milliseconds(math.ceil(round(outage_ms / step_ms, 6)) * step_ms)


def format_gap(gap_ms: float) -> str:
    """Format a gap for a headline, rounded up: `4.2 ms`, `0.14 s`, `4.9 s`, `31 s`."""
    return f"{math.ceil(gap_ms / 10) / 100:.2f} s" if 10 <= gap_ms <= 990 else format_outage(gap_ms)


def describe_move_time(move: MoveView) -> str:
    """Return a phrase such as ` in 24 s` for how long clients had no answer, with the start of the services.

    If that is unknown, as for a planned move, it gives only the start of the services, or nothing.
    """
    if gap_ms := measure_move_ms(move):
        return f" in {format_outage(gap_ms)}"
    return f", started in {format_outage(move.start_ms)}" if move.start_ms else ""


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
        if stopping_nodes:  # the processes may be the command's own
            cause += f", {'with processes' if service.stopped_for else 'stopping'} on {join_with_and(stopping_nodes)}"
        return _join_unique((cause, *kill_reasons))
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
    if any(report.find_reason(Code.NO_EXECUTOR) for report in service.nodes):
        return f"is not known to run: {reasons}"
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
    verdict = takeover.verdict
    rehearsal = verdict.rehearsal if verdict else None
    return {
        "successor": takeover.successor or None,
        "proof": verdict.proof.value if verdict else None,
        "text": describe_takeover(takeover) if takeover.successor or takeover.hindrance else "",
        "age_s": rehearsal.age_s if rehearsal else None,
        "ready_s": rehearsal.ready_ms / 1_000 if rehearsal and rehearsal.outcome is RehearsalOutcome.PASSED else None,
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
