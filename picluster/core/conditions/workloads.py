"""What a cluster runs: each app, other service, and floating address without one, with the node that would take it over."""

from __future__ import annotations

from dataclasses import replace
from functools import lru_cache

from picluster.core.conditions.app_parts import merge_app_parts
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.service_health import STATES_BY_RELEVANCE, list_unknown_nodes
from picluster.core.conditions.services import find_service_failure, judge_service_severity
from picluster.core.conditions.successors import Succession, predict_address_succession, predict_service_succession
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.events import Severity
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, ServiceView

RUNNING = "running"
HELD = "held"
DOWN = "down"
STOPPED = "stopped"
WAITING = "waiting"
UNKNOWN = "unknown"


@frozen_dataclass
class Workload:
    """An app, a lone service, or a floating address without a service, as one row of the dashboard."""

    name: str
    service: ServiceView | None
    floating: FloatingView | None
    state: str
    """The state in one word, such as `running`."""
    severity: Severity
    nodes: tuple[str, ...] = ()
    """Where it runs, starts or fails; the node that answers for it comes first."""
    for_s: float | None = None
    succession: Succession = Succession()

    @property
    def successor(self) -> str:
        """The node that would take the workload over, or "" if there is none."""
        return self.succession.successor

    @property
    def hindrance(self) -> str:
        """Why no node would take the running workload over, or ""."""
        return self.succession.hindrance

    @property
    def is_running(self) -> bool:
        """Whether the service runs or, for a bare address, a node holds it."""
        return self.state in (RUNNING, HELD)


@lru_cache(maxsize=4)
def list_workloads(snapshot: ClusterSnapshot) -> tuple[Workload, ...]:
    """Return all apps, lone services and bare addresses: those in trouble first, otherwise in the order of the inventory.
    Before the first heartbeats, all have the state `WAITING`. The result is cached, since several panels use it."""
    addresses = {floating.name: floating for floating in snapshot.addresses}
    used_addresses = {service.address for service in snapshot.services}
    apps: dict[str, list[Workload]] = {}
    for service in snapshot.services:
        part = _build_service_workload(snapshot, service, addresses.get(service.address or ""))
        apps.setdefault(service.app_name, []).append(part)
    rows = [_merge_app_workloads(name, parts) for name, parts in apps.items()]
    rows += [
        _build_address_workload(snapshot, floating) for floating in snapshot.addresses if floating.name not in used_addresses
    ]
    if snapshot.is_waiting:
        return tuple(
            Workload(workload.name, workload.service, workload.floating, WAITING, Severity.WARNING) for workload in rows
        )
    return tuple(
        sorted(rows, key=lambda workload: (workload.severity is not Severity.BAD, workload.severity is Severity.INFO))
    )


def _merge_app_workloads(name: str, parts: list[Workload]) -> Workload:
    """Merge an app's parts into one workload, with the state of the worst part; among equals, of the one that started
    last."""
    worst = max(
        parts, key=lambda row: (list(Severity).index(row.severity), not row.is_running, row.hindrance, -(row.for_s or 0))
    )
    views = [part.service for part in parts if part.service]
    return replace(
        worst, name=name, service=merge_app_parts(worst.service, views) if worst.service and views[1:] else views[0]
    )


def _build_address_workload(snapshot: ClusterSnapshot, floating: FloatingView) -> Workload:
    """Return the workload for a floating address that has no service: held, or down."""
    if floating.holder is None:
        return Workload(floating.name, None, floating, DOWN, Severity.BAD)
    nodes_and_age = (floating.holder,), floating.held_for_s
    return Workload(
        floating.name, None, floating, HELD, Severity.INFO, *nodes_and_age, predict_address_succession(snapshot, floating)
    )


def _build_service_workload(snapshot: ClusterSnapshot, service: ServiceView, floating: FloatingView | None) -> Workload:
    """Return the workload for one service, with its state, its nodes and, if it runs, its successor."""
    name = service.name
    holder = floating.holder if floating else None
    condition = find_service_failure(service, snapshot)
    reports = {report.node: report for report in service.nodes}
    if condition is not None and condition.kind is ConditionKind.SERVICE_STOPPED:
        return Workload(name, service, floating, STOPPED, condition.severity)
    has_only_lost_site = service.down_sites and not (condition and condition.severity is Severity.BAD)
    if has_only_lost_site or (floating is not None and holder is None):
        return Workload(name, service, floating, DOWN, Severity.BAD)
    if not service.down_sites and (unknown_nodes := list_unknown_nodes(service, snapshot)):
        return Workload(name, service, floating, UNKNOWN, Severity.WARNING, unknown_nodes)
    if condition is not None and (not service.runs_on or (holder in reports and holder not in service.runs_on)):
        affected_nodes = (
            [holder] if holder in reports and condition.kind is not ConditionKind.SERVICE_CHANGING else condition.nodes
        )
        decisive = min(
            (reports[node] for node in affected_nodes if node),
            key=lambda report: STATES_BY_RELEVANCE.index(report.state),
            default=None,
        )
        if decisive is None or decisive.state in (ServiceState.STOPPED, ServiceState.MISSING):
            return Workload(name, service, floating, DOWN, condition.severity)
        return Workload(name, service, floating, decisive.state.value, condition.severity, (decisive.node,), decisive.for_s)
    nodes = tuple(sorted(service.runs_on, key=lambda node: node != holder))
    for_s: float = reports[nodes[0]].for_s
    if floating is not None and floating.held_for_s is not None:
        for_s = min(for_s, floating.held_for_s)
    severity = judge_service_severity(service, snapshot)
    return Workload(name, service, floating, RUNNING, severity, nodes, for_s, predict_service_succession(snapshot, service))
