"""Decides whether a node can be spared for an update, and whether the cluster has recovered afterwards."""

from __future__ import annotations

from picluster.core.conditions.cluster import list_unsettled_conditions
from picluster.core.conditions.condition import Condition, ConditionKind
from picluster.core.conditions.reasons import Code
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.services import describe_refusal


def list_unsettled_problems(cluster: ClusterSnapshot) -> dict[str, str]:
    """Return the texts of the cluster's problems that an update waits for, by keys such as `service wiki`.

    A key names the affected thing, and stays the same while its condition changes.
    """
    return {key: condition.text for condition in list_unsettled_conditions(cluster) for key in _list_problem_keys(condition)}


def _list_problem_keys(condition: Condition) -> list[str]:
    """Return a key for each thing that a condition affects, such as `service wiki`, `copies of wiki` or `node pi1`."""
    if condition.kind is ConditionKind.NODE_NOT_READY:
        return [f"service {name} on {condition.nodes[0]}" for name in condition.services]
    if condition.services:
        return [
            f"{'copies of' if condition.kind is ConditionKind.ONE_COPY else 'service'} {name}" for name in condition.services
        ]
    return [f"{'address' if condition.kind is ConditionKind.ADDRESS_VACANT else 'node'} {condition.subject}"]


def list_unchecked_services(inventory: Inventory, cluster: ClusterSnapshot, node: str, since_s: float) -> dict[str, str]:
    """Return a problem for each running service on this node that has not passed its check in the last `since_s` seconds.

    This is needed because a service counts as healthy until several checks have failed. The keys have the form `service NAME
    on NODE`, and `cluster` is this node's own view.
    """
    services_with_check = {service.name for service in inventory.services if service.check}
    return {
        f"service {service.name} on {node}": f"{service.name} has not passed its health check on {node} since the update"
        for service in cluster.services
        for report in service.nodes
        if service.name in services_with_check and report.node == node and report.state is ServiceState.RUNNING
        if report.passed_s is None or report.passed_s > since_s
    }


def list_services_bound_to(inventory: Inventory, cluster: ClusterSnapshot, node: str) -> tuple[Service, ...]:
    """Return the services that only this node can run, because of their data or devices. They pause during its update."""
    missing_devices = {
        (service.name, report.node)
        for service in cluster.services
        for report in service.nodes
        if report.find_reason(Code.NO_DEVICE)
    }
    bound_services: list[Service] = []
    for floating in inventory.configuration.addresses:
        services = [service for service in inventory.services if service.address == floating.name]
        homes = [name for name in floating.candidate_names if floating.is_home(name)]
        if [name for name in homes if not any((service.name, name) in missing_devices for service in services)] == [node]:
            bound_services += services
    return tuple(bound_services)


def explain_why_node_is_needed(inventory: Inventory, cluster: ClusterSnapshot, node: str) -> str:
    """Return why an address that this node holds could not move away now, or an empty string if all could. Addresses that
    only this node can serve, or whose services are all down, do not count."""
    bound_addresses = {service.address for service in list_services_bound_to(inventory, cluster, node)}
    for floating in cluster.addresses:
        is_idle = _are_all_down([service for service in cluster.services if service.address == floating.name])
        if floating.holder != node or floating.name in bound_addresses or len(floating.candidates) == 1 or is_idle:
            continue
        if not floating.successors:
            return f"no other node can take over {floating.name}"
        if refusal := describe_refusal(cluster, floating.name, floating.successors[0]):
            return refusal
    return ""


def _are_all_down(services: list[ServiceView]) -> bool:
    """An address whose services are all down has nothing to lose, and the update may be what they need."""
    return bool(services) and not any(service.runs_on for service in services)
