"""Finds the container that a name means, and the node that runs it or has its data."""

import math
from collections.abc import Sequence
from pathlib import Path
from typing import TypeVar, cast

from picluster.agent.clients.agents import holder_of
from picluster.agent.clients.cluster import Cluster
from picluster.core.app_marks import describe_refusal
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import Service
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.errors import PiclusterError, ProvisionError
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.requests import NodeRequest
from picluster.services.commands.data_swap import bring_address_to_volume
from picluster.services.commands.start_stop import control_services, require_services
from picluster.services.orders.control import ALIVE, get_service_view

Value = TypeVar("Value")


def choose_container(inventory: Inventory, name: str, path: Path) -> Service:
    """Return the container service that the name means. Raises PiclusterError if there is none, or the name is ambiguous.

    The name of an app means its only container, or the only one that clients use. `path` names the inventory in messages.
    """
    parts = require_services(inventory, name, path)
    service = next((part for part in parts if len(parts) == 1 or part.name == name), None)
    if service is None and len(client_facing := [part for part in parts if part.is_used_by_clients]) == 1:
        [service] = client_facing
    if service is None:
        choices = ", ".join(f"{name}/{part.name.removeprefix(f'{name}-')}" for part in parts)
        raise PiclusterError(f"{name} has several containers. Choose one of {choices}")
    if service.container is None:
        raise PiclusterError(f"{name} does not run in a container. Log in to its node: picluster ssh NODE")
    return service


def find_running_nodes(session: Session, service: Service) -> list[Node]:
    """Ask the cluster on which nodes the service is active, and return them. Raises PiclusterError if it runs nowhere."""
    node_names = get_service_view(Cluster(session.pool, session.inventory).fetch_snapshot(), service.name).active_on
    nodes = [node for node in session.inventory.nodes if node.name in node_names]
    if not nodes:
        raise PiclusterError(f"{service.name} is not running on any node; picluster services shows why")
    return nodes


def list_dependencies(inventory: Inventory, services: Sequence[Service]) -> list[Service]:
    """Return the other services that these need, also indirectly, in the order of their start."""
    by_name = {service.name: service for service in inventory.services}
    ordered: dict[str, Service] = {}

    def add_dependencies(service: Service) -> None:
        for name in service.after:
            if name in by_name and name not in ordered:
                add_dependencies(by_name[name])
                ordered[name] = by_name[name]

    for service in services:
        add_dependencies(service)
    return [service for service in ordered.values() if service not in services]


def refuse_unless_in_control(snapshot: ClusterSnapshot, services: Sequence[Service]) -> None:
    """Raise PiclusterError if the nodes would not follow an order to stop or start these services."""
    for service in services:
        if absence := get_service_view(snapshot, service.name).absence:
            raise PiclusterError(describe_refusal(absence))
    if any(node.maintenance_s is not None for node in snapshot.nodes):
        raise PiclusterError("no service is stopped or started during maintenance. End it first: picluster maintenance off")


def stop_services(cluster: Cluster, names: Sequence[str]) -> None:
    """Stop the services until they are started again, or all nodes have been off. Raises PiclusterError."""
    running = [name for name in names if not get_service_view(cluster.fetch_snapshot(), name).stopped]
    control_services(cluster, "stop", running)
    snapshot = cluster.fetch_snapshot()
    for view in (get_service_view(snapshot, name) for name in names):
        if not view.stopped or any(report.state in ALIVE for report in view.nodes):
            raise PiclusterError(f"{view.name} has not stopped, or a command still runs on its data. See picluster ps")


def bring_address_to_data(cluster: Cluster, service: Service) -> str:
    """Return the node that may open the volumes of a stopped service that runs once. Its address is moved if necessary."""
    if service.volumes:
        return bring_address_to_volume(cluster, service.volumes[0], str(service.address))
    if holder := holder_of(cluster.fetch_snapshot(), service.address):
        return holder
    raise PiclusterError(f"no node holds the address of {service.name}. See picluster status")


def send_to_node(session: Session, name: str, request: NodeRequest[Value]) -> Value:
    """Raises ProvisionError."""
    nodes = [node for node in session.inventory.nodes if node.name == name]
    if not (outcome := send_quietly(session.pool, nodes, request, math.inf)[name]).ok:
        raise ProvisionError(f"{name}: {outcome.failure}")
    return cast("Value", outcome.value)
