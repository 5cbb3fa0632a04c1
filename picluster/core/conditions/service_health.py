"""Whether a service is healthy, and which node's report says most about one that does not run."""

from __future__ import annotations

from picluster.core.conditions.judgements import Effect, judge_reasons
from picluster.core.conditions.reasons import Code
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, ServiceNodeView, ServiceView

STATES_BY_RELEVANCE = (
    ServiceState.STARTING,
    ServiceState.UNHEALTHY,
    ServiceState.STOPPING,
    ServiceState.FAILED,
    ServiceState.MISSING,
    ServiceState.STOPPED,
)
"""The states that nodes report for a service that does not run, the most informative first."""


def is_well(service: ServiceView) -> bool:
    """Tell whether the service runs on all nodes on which it should, and has no reason that makes it unhealthy."""
    needs_care = Effect.UNHEALTHY in judge_reasons(service.running_reasons).effects
    return bool(service.runs_on) and not (
        service.stopped or needs_care or service.down_sites or list_missing_instances(service)
    )


def list_unknown_nodes(service: ServiceView, snapshot: ClusterSnapshot) -> tuple[str, ...]:
    """Return the nodes on which the service may run unseen, if it is seen nowhere: containers outlive the executor."""
    floating = snapshot.find_address(service.address)
    reports = () if service.runs_on else service.nodes
    silent_nodes = (report.node for report in reports if report.find_reason(Code.NO_EXECUTOR))
    return tuple(node for node in silent_nodes if floating is None or node == floating.holder)


def list_missing_instances(service: ServiceView) -> list[ServiceNodeView]:
    """Return the reports of the nodes on which a service that should run everywhere is not running."""
    everywhere = service.run is RunMode.EVERYWHERE
    return [node for node in service.nodes if everywhere and node.state is not ServiceState.RUNNING]
