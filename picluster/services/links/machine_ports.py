"""Finds the ports that a container had on its old machine: at `localhost` in the host's network, and at Docker's gateway.

They follow from what the apps of that machine publish, whatever the container's settings say. Apps without an `old_address`
count as those of one machine. Of these, several may publish one port, which then belongs to the nearest.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from picluster.core.frozen import cache_by_identity
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.texts.amounts import join_first_few
from picluster.runtime.places import GATEWAY
from picluster.services.links.peers import (
    MovedPort,
    find_held_address,
    get_links,
    get_network,
    list_published_ports,
)
from picluster.services.sections.resolution import choose_proxy_port

LOOPBACK = "127.0.0.1"
LOOPBACK_NAMES = ("localhost", LOOPBACK)
GATEWAY_NAME = "host.docker.internal"
WEB_PORTS = (80, 443)


def has_machine_localhost(service: Service) -> bool:
    """Tell whether the container finds other apps at `localhost`.

    Without an `old_address`, its key `calls` has to ask for that: a port of its own that it does not declare may have the
    number of another app's, which one machine would not have allowed.
    """
    links = get_links(service)
    is_wanted = bool(links.old_address) or any(host in LOOPBACK_NAMES for host, _ in links.calls)
    return is_wanted and bool(service.container and service.container.uses_host_network)


def list_localhost_ports(inventory: Inventory, caller: Service) -> list[MovedPort]:
    """Return the ports of other apps that the container may look for at `localhost`, also those closed to it."""
    if not has_machine_localhost(caller) or not find_held_address(inventory, caller):
        return []
    ports = (port for port in _list_machine_ports(inventory, caller) if port.new_address != GATEWAY)
    return [port for port in _keep_nearest(inventory, caller, ports) if port.service.app != caller.app]


def needs_translation(caller: Service, port: MovedPort) -> bool:
    """Tell whether a port that is open to the container is not at the loopback of its node anyway."""
    is_beside = (
        port.service.address == caller.address and port.service.container and port.service.container.uses_host_network
    )
    return not (is_beside or port.new_address.startswith(("127.", "::1")))


def list_gateway_ports(inventory: Inventory, caller: Service) -> list[MovedPort]:
    """Return the ports that the container reaches at Docker's gateway. Those of the loopback were never open there."""
    network = get_network(caller)
    if network.is_internal or not (network.is_default_bridge or has_machine_localhost(caller)):
        return []
    ports = (port for port in _list_machine_ports(inventory, caller) if not port.is_private)
    return list(_keep_nearest(inventory, caller, ports))


def list_private_ports(inventory: Inventory, service: Service) -> Iterator[MovedPort]:
    """Yield the ports that the Compose file publishes at the loopback, or that are kept for the reverse proxy instead."""
    if service.container is None:
        return
    old_address = get_links(service).old_address
    for ports in (ports for ports in service.container.network.unmanaged_ports if ports.is_loopback and ports.number):
        yield MovedPort(service, old_address, ports.at, ports.number, ports.protocol, ports.count, is_private=True)
    for port in (port for port in service.ports if port.number in service.container.door_ports):
        if port.number != choose_proxy_port(service.name, port.inside):
            yield MovedPort(service, old_address, find_held_address(inventory, service), port.number, is_private=True)


def describe_localhost(inventory: Inventory, apps: Collection[str]) -> Iterator[str]:
    """Yield what the containers on the host network find at `localhost`, as far as it concerns these apps."""
    callers = {service.app: service for service in inventory.services if has_machine_localhost(service)}
    for app, caller in callers.items():
        ports = [port for port in list_localhost_ports(inventory, caller) if app in apps or port.service.app in apps]
        if open_ports := [port for port in ports if port.is_open_to(caller)]:
            yield f"{app} reaches other apps at localhost: {_describe_ports(open_ports)}"
        if closed := [port for port in ports if not port.is_open_to(caller)]:
            yield f"! {app} cannot reach these private ports at localhost: {_describe_ports(closed)}"
            yield f'  If it needs one, set address = "{caller.address}" for that app, with the same nodes'


def _describe_ports(ports: Iterable[MovedPort]) -> str:
    return join_first_few(list(dict.fromkeys(f"{port.format_numbers()} of {port.service.app}" for port in ports)), 6)


def _list_machine_ports(inventory: Inventory, caller: Service) -> list[MovedPort]:
    """Return the published ports of the caller's machine: of its own app, then of its address, then of the others."""
    old_address = get_links(caller).old_address
    ports = (port for port in _list_app_ports(inventory) if port.old_address == old_address)
    return sorted(ports, key=lambda port: (port.service.app != caller.app, port.service.address != caller.address))


@cache_by_identity
def _list_app_ports(inventory: Inventory) -> tuple[MovedPort, ...]:
    found: list[MovedPort] = []
    for service in inventory.services:
        if address := service.app and find_held_address(inventory, service):
            old_address = get_links(service).old_address
            for ports in list_published_ports(service):
                found.append(MovedPort(service, old_address, ports.at or address, ports.number, ports.protocol, ports.count))
            found += list_private_ports(inventory, service)
    return tuple(found)


@cache_by_identity
def _list_node_ports(inventory: Inventory) -> frozenset[tuple[str, int]]:
    """Return the ports at which a node answers itself."""
    taken = set[tuple[str, int]]()
    for service in inventory.services:
        taken.update((port.protocol, port.number) for port in service.ports if not service.app and not port.at)
        taken.update(("tcp", number) for number in WEB_PORTS if service.answers_at)
    return frozenset(taken)


def _keep_nearest(inventory: Inventory, caller: Service, ports: Iterable[MovedPort]) -> Iterator[MovedPort]:
    """Yield the ports, those that are open to the caller first, without any whose number is taken."""
    taken = set(() if get_links(caller).old_address else _list_node_ports(inventory))
    for port in sorted(ports, key=lambda port: not port.is_open_to(caller)):
        if taken.isdisjoint(numbers := [(port.protocol, number) for number in port.numbers]):
            taken.update(numbers)
            yield port
