"""Finds the container that a name means, and the node that runs it or has its data."""

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TypeVar, cast

from picluster.agent.clients.agents import holder_of
from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.waiting import Wait
from picluster.core.app_marks import describe_refusal
from picluster.core.conditions.reasons import Code
from picluster.core.console.dialogue import show_message, show_progress
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import RunMode, Service, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.app_rows import name_container
from picluster.errors import PiclusterError, ProvisionError
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.requests import NodeRequest
from picluster.provision.nodes.shell import Shell
from picluster.services.commands.data_swap import bring_address_to_volume
from picluster.services.commands.start_stop import require_services
from picluster.services.orders.control import get_service_view
from picluster.services.orders.owned_stop import OwnedStop, Purpose

Value = TypeVar("Value")
RECOVERY_S = 5.0


def choose_container(inventory: Inventory, name: str, path: Path) -> Service:
    """Like `choose_service`, for a command that needs a container."""
    if (service := choose_service(inventory, name, path)).container is None:
        raise PiclusterError(f"{name} does not run in a container. Log in to its node: picluster ssh NODE")
    return service


def choose_service(inventory: Inventory, name: str, path: Path) -> Service:
    """Return the one service that the name means. Raises PiclusterError if there is none, or the name is ambiguous.

    The name of an app means its only container, or the only one that clients use. `path` names the inventory in messages.
    """
    parts = require_services(inventory, name, path)
    service = next((part for part in parts if len(parts) == 1 or part.name == name), None)
    if service is None and len(client_facing := [part for part in parts if part.is_used_by_clients]) == 1:
        [service] = client_facing
    if service is None:
        choices = ", ".join(f"{name}/{part.name.removeprefix(f'{name}-')}" for part in parts)
        raise PiclusterError(f"{name} has several containers. Choose one of {choices}")
    return service


def find_running_nodes(session: Session, service: Service) -> list[Node]:
    """Ask the cluster on which nodes the service is active, and return them. Raises PiclusterError if it runs nowhere."""
    node_names = get_service_view(Cluster(session.pool, session.inventory).fetch_snapshot(), service.name).active_on
    nodes = [node for node in session.inventory.nodes if node.name in node_names]
    if not nodes:
        name = name_container(service.app, service.name)
        advice = f"To run a command on its data anyway: picluster services run {name} COMMAND"
        raise PiclusterError(f"{name} is not running on any node; picluster ps shows why. {advice}")
    return nodes


@frozen_dataclass
class ContainerAccess:
    nodes: list[Node]
    is_running: bool
    """Whether the container runs on these nodes. Otherwise they can run a one-off container with its data."""


@contextmanager
def reach_container(session: Session, service: Service, command: str) -> Iterator[ContainerAccess]:
    """Yield where the container's data can be used. One that does not run is stopped for the block in the name of
    `command`. So is one that keeps exiting, since each of its exits would close the volumes."""
    cluster = Cluster(session.pool, session.inventory)
    snapshot, is_up = watch_container(cluster.fetch_snapshot, service.name)
    view = get_service_view(snapshot, service.name)
    names: Sequence[str] = view.active_on
    with OwnedStop(cluster, command, Purpose.USE_DATA, show_progress) as stop:
        if is_down := not is_up:
            refuse_unless_in_control(snapshot, [service], needs_orders=not view.stopped)
            if not view.stopped:
                show_message(f"{service.name} is not running, and is kept from starting until this has ended")
            stop.stop([service.name])
            is_once = service.run is RunMode.ONCE
            able = (report.node for report in view.nodes if report.state is not ServiceState.MISSING)
            names = [bring_address_to_data(cluster, service)] if is_once else list(able)
        if not (nodes := [node for node in session.inventory.nodes if node.name in names]):
            raise PiclusterError(f"no node can run {service.name}. See picluster ps")
        is_oneshot = service.container is not None and service.container.oneshot
        has_ended = is_oneshot or any(report.find_reason(Code.WORK_DONE) for report in view.nodes)
        yield ContainerAccess(nodes, not (is_down or has_ended))


def watch_container(fetch_snapshot: Callable[[], ClusterSnapshot], name: str) -> tuple[ClusterSnapshot, bool]:
    """Return the cluster's state, and whether the container is up. One that has just crashed is watched until it has
    recovered or exits again, since a container that keeps exiting runs for a moment each time."""
    view = get_service_view(snapshot := fetch_snapshot(), name)
    if (crash := view.recent_crash) and crash.ago_s < RECOVERY_S:
        for _ in Wait(RECOVERY_S - crash.ago_s):
            if not is_container_up(view):
                break
            view = get_service_view(snapshot := fetch_snapshot(), name)
            if view.recent_crash and view.recent_crash.at_s > crash.at_s:
                return snapshot, False
    return snapshot, is_container_up(view)


def is_container_up(view: ServiceView) -> bool:
    keeps_exiting = any(report.find_reason(Code.ENDS_EARLY) for report in view.nodes)
    return bool(view.active_on) and not (view.stopped or keeps_exiting)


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


def refuse_unless_in_control(snapshot: ClusterSnapshot, services: Sequence[Service], *, needs_orders: bool = True) -> None:
    """Raise PiclusterError if Docker has these services, or the nodes would follow no order to stop or start them."""
    for service in services:
        if absence := get_service_view(snapshot, service.name).absence:
            raise PiclusterError(describe_refusal(absence))
    if needs_orders and any(node.maintenance_s is not None for node in snapshot.nodes):
        raise PiclusterError("no service is stopped or started during maintenance. End it first: picluster maintenance off")


def bring_address_to_data(cluster: Cluster, service: Service) -> str:
    """Return the node that may open the volumes of a stopped service that runs once. Its address is moved if necessary."""
    if service.volumes:
        return bring_address_to_volume(cluster, service.volumes[0], str(service.address))
    if holder := holder_of(cluster.fetch_snapshot(), service.address):
        return holder
    raise PiclusterError(f"no node holds the address of {service.name}. See picluster status")


def send_to_node(session: Session, name: str, request: NodeRequest[Value], stop: OwnedStop | None = None) -> Value:
    """Raises ProvisionError, also if the request needs a `stop` that has ended."""

    def send_request(_node: Node, shell: Shell) -> Value:
        return send(stop.guard(shell) if stop else shell, request)

    nodes = [node for node in session.inventory.nodes if node.name == name]
    if not (outcome := session.pool.run_on_each(nodes, send_request, math.inf, quietly=True)[name]).ok:
        raise ProvisionError(f"{name}: {outcome.failure}")
    return cast("Value", outcome.value)
