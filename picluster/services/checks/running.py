"""Checks that services run, are healthy, and have a second node that could run them."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from picluster.core.app_marks import AppPlace
from picluster.core.balance import BALANCE_COMMAND, describe_imbalance
from picluster.core.conditions.cluster import list_conditions_of_kind
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.rehearsals import Proof
from picluster.core.conditions.successors import predict_service_succession
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.services import describe_place, describe_successor, describe_takeover
from picluster.core.vitals import Rating
from picluster.monitoring.doctor.evidence import Evidence
from picluster.monitoring.doctor.findings import (
    Finding,
    bad,
    choose_best_snapshot,
    condition_to_finding,
    good,
    hint,
    warning,
)
from picluster.services.install.desired_services import list_needed_modules

NOT_WELL = (
    ConditionKind.SERVICE_STOPPED,
    ConditionKind.SERVICE_DOWN,
    ConditionKind.SERVICE_CHANGING,
    ConditionKind.SERVICE_DEGRADED,
    ConditionKind.SERVICE_CRASHED,
    ConditionKind.SERVICE_WARNING,
    ConditionKind.SITE_DOWN,
    ConditionKind.OUTDATED,
)


def check_services_run(evidence: Evidence) -> Iterator[Finding]:
    """Yield findings that say where each service runs or what is wrong with it, and a hint if apps are spread unevenly. A
    service that the owner has stopped counts as good. Without a snapshot there are no findings."""
    if (snapshot := choose_best_snapshot(evidence)) is None:
        return
    problems = list_conditions_of_kind(snapshot, *NOT_WELL)
    moving_names = {
        view.name for view in snapshot.services if view.absence and view.absence.place is not AppPlace.GIVEN_AWAY
    }
    for condition in problems:
        finding = condition_to_finding(condition, evidence)
        is_deliberate = condition.kind is ConditionKind.SERVICE_STOPPED and moving_names.isdisjoint(condition.services)
        yield replace(finding, verdict=Rating.GOOD) if is_deliberate else finding
    troubled_names = {name for condition in problems for name in condition.services}
    yield from (
        good(f"{service.name} {describe_place(service)}")
        for service in snapshot.services
        if service.name not in troubled_names
    )
    if imbalance := describe_imbalance(snapshot):
        yield hint(
            imbalance, "To spread them", f"{BALANCE_COMMAND} -i {evidence.place}" if evidence.place else BALANCE_COMMAND
        )


def check_maintenance(evidence: Evidence) -> Iterator[Finding]:
    """Yield findings about the nodes that are in maintenance, or a good finding if none is. Without a snapshot there are no
    findings."""
    if snapshot := choose_best_snapshot(evidence):
        findings = [
            condition_to_finding(condition, evidence)
            for condition in list_conditions_of_kind(snapshot, ConditionKind.MAINTENANCE)
        ]
        yield from findings or [good("no node is in maintenance")]


def check_successors(evidence: Evidence) -> Iterator[Finding]:
    """Yield at most one finding for each app or service, which says whether another node would take it over.

    A failed rehearsal or a doubt has priority, and then a warning that it would run nowhere. An app with neither a
    successor nor an obstacle is left out. Without a snapshot there are no findings.
    """
    if (snapshot := choose_best_snapshot(evidence)) is None:
        return
    findings: dict[str, Finding] = {}
    fixes = {
        condition.subject: condition.advice for condition in list_conditions_of_kind(snapshot, ConditionKind.NO_SUCCESSOR)
    }
    absences = list_conditions_of_kind(snapshot, ConditionKind.NODE_SILENT, ConditionKind.NODE_LEFT)
    absent = join_with_and(absence.subject for absence in absences)
    usual_fix = f"First get {absent} running again" if absent else "Fix the cause, or let another Pi run it"
    for service in snapshot.services:
        name = service.app_name
        takeover = predict_service_succession(snapshot, service)
        if takeover.hindrance:
            text = f"{name} would be down if {service.runs_on[0]} failed: {takeover.hindrance}"
            findings[name] = warning(text, fixes.get(name) or usual_fix)
        elif takeover.verdict:
            text = f"{name}: {describe_takeover(takeover)}"
            is_tried = takeover.verdict.proof is Proof.TRIED
            findings.setdefault(
                name, good(text) if is_tried else hint(text, "A drill tries the real takeover", "picluster drill")
            )
        elif takeover.successor:
            findings.setdefault(name, good(f"{name}: {describe_successor(snapshot, service)}"))
    findings |= {
        condition.subject: condition_to_finding(condition, evidence)
        for condition in list_conditions_of_kind(snapshot, ConditionKind.SUCCESSOR_DOUBTED, ConditionKind.REHEARSAL_FAILED)
    }
    yield from findings.values()


def check_kernel_modules(evidence: Evidence) -> Iterator[Finding]:
    """Yield findings that say whether each node's kernel has the modules that its copied and mirrored volumes need."""
    nodes = {node.name: node for node in evidence.inventory.nodes} if evidence.inventory else {}
    for examined in evidence.patients:
        if evidence.inventory is None or examined.node not in nodes:
            continue
        modules = list_needed_modules(evidence.inventory, nodes[examined.node])
        if missing_modules := [name for name in modules if name in examined.facts.missing_modules]:
            text = f"the kernel of {examined.node} has no module {' and no '.join(missing_modules)}"
            yield bad(text, "Use a kernel that includes it, such as Raspberry Pi OS's, or choose other nodes for the volume")
        elif modules:
            yield good(f"{examined.node} has {', '.join(modules)}")
