"""Decides whether a node can be spared for an update, and whether the cluster has recovered afterwards."""

from __future__ import annotations

from picluster.core.conditions.cluster import unsettled
from picluster.core.conditions.condition import Condition, Kind
from picluster.core.conditions.reasons import Code
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.services import describe_refusal


def problems(cluster: ClusterSnapshot) -> dict[str, str]:
    """What an update waits for. A key names the thing, and stays the same while its condition changes."""
    return {key: found.text for found in unsettled(cluster) for key in _keys(found)}


def _keys(found: Condition) -> list[str]:
    if found.kind is Kind.NODE_NOT_READY:
        return [f"service {name} on {found.nodes[0]}" for name in found.services]
    if found.services:
        return [f"{'copies of' if found.kind is Kind.ONE_COPY else 'service'} {name}" for name in found.services]
    return [f"{'address' if found.kind is Kind.ADDRESS_VACANT else 'node'} {found.subject}"]


def unchecked(inventory: Inventory, cluster: ClusterSnapshot, node: str, since_s: float) -> dict[str, str]:
    """The services on this node that have not passed their check in the last `since_s` seconds, with keys as in `problems`.
    A service counts as well until several checks have failed. `cluster` is this node's own view."""
    checked = {service.name for service in inventory.services if service.check}
    return {
        f"service {service.name} on {node}": f"{service.name} has not passed its check on {node} since the update"
        for service in cluster.services
        for report in service.nodes
        if service.name in checked and report.node == node and report.state is ServiceState.RUNNING
        if report.passed_s is None or report.passed_s > since_s
    }


def bound_to(inventory: Inventory, cluster: ClusterSnapshot, node: str) -> tuple[Service, ...]:
    """The services that no other node could ever serve, for want of their data or devices. They pause during its update."""
    lacking = {
        (service.name, report.node)
        for service in cluster.services
        for report in service.nodes
        if report.because(Code.NO_DEVICE)
    }
    bound: list[Service] = []
    for floating in inventory.configuration.addresses:
        services = [service for service in inventory.services if service.address == floating.name]
        homes = [name for name in floating.candidate_names if floating.is_home(name)]
        if [name for name in homes if not any((service.name, name) in lacking for service in services)] == [node]:
            bound += services
    return tuple(bound)


def why_needed(inventory: Inventory, cluster: ClusterSnapshot, node: str) -> str:
    """Why an address of this node could not move now, although it should be able to; empty if all could."""
    bound = {service.address for service in bound_to(inventory, cluster, node)}
    for floating in cluster.addresses:
        is_idle = _all_down([service for service in cluster.services if service.address == floating.name])
        if floating.holder != node or floating.name in bound or len(floating.candidates) == 1 or is_idle:
            continue
        if not floating.successors:
            return f"no other node can take {floating.name} over"
        if refusal := describe_refusal(cluster, floating.name, floating.successors[0]):
            return refusal
    return ""


def _all_down(services: list[ServiceView]) -> bool:
    """Then the address has nothing to lose, and the update may be what they need."""
    return bool(services) and not any(service.runs_on for service in services)
