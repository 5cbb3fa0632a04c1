"""The packet rules that keep the clients of a floating address from programs that do not belong to it.

A program in the node's network, and a port that Podman or Docker publishes at all addresses, answer at every address that
the node holds. So a client is refused if the socket or the container that it would reach is not of its address:

    at the ports of a container that runs once     only the services of the address answer
    at the ports of any other service              no service that runs once at another address answers

The second is weaker because such a service's sockets may belong to systemd or the kernel. The rules do not depend on what
runs, so a takeover changes none.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from picluster.core.model.containers import NetworkMode, PortRange
from picluster.core.model.inventory import FloatingAddress, Inventory
from picluster.core.model.services import RunMode, Service, slice_of
from picluster.runtime.places import CONTAINERS
from picluster.runtime.rules.rule_file import GROUP, Table, format_set, list_refusal_rules
from picluster.services.links.machine_ports import WEB_PORTS
from picluster.services.links.packet_rules import TUNNEL_PORT
from picluster.services.links.peers import get_links, get_network

OWNERS = Table("inet picluster_owners")
HOOKS = {
    "arriving": "filter hook input priority 10",
    "passing": "filter hook forward priority -10",
    "leaving": "filter hook output priority 10",
}
FIXED_ADDRESSES = "10.88.128.0/17"
"""The part of Podman's network in which picluster chooses the addresses."""
DOCKER_NETWORKS = "172.16.0.0/12"
PROTOCOLS = ("tcp", "udp")
DAEMON_PORTS = 5
"""How many ports, from `network.port` on, picluster's daemons use."""


class Ports(NamedTuple):
    """Some ports of an address, or all."""

    ranges: tuple[PortRange, ...] = ()
    is_all: bool = False

    def include(self, protocol: str, number: int) -> bool:
        return self.is_all or any(
            one.protocol == protocol and one.number <= number < one.number + one.count for one in self.ranges
        )

    def list_selectors(self, key: str) -> Iterator[str]:
        """Yield the expressions of nft that together match these ports. `key` reads a packet's port."""
        if self.is_all:
            yield "meta l4proto { tcp, udp }"
        for protocol in () if self.is_all else PROTOCOLS:
            if numbers := [format_range(one.number, one.count) for one in self.ranges if one.protocol == protocol]:
                yield f"meta l4proto {protocol} {key} {format_set(numbers)}"


def format_range(first: int, count: int) -> str:
    return str(first) if count == 1 else f"{first}-{first + count - 1}"


def format_destination(address: object, prefix: str = "") -> str:
    return f"{prefix}{'ip6' if ':' in str(address) else 'ip'} daddr {address}"


def is_in_node_network(service: Service) -> bool:
    return service.container is None or service.container.uses_host_network


def get_fixed_address(service: Service) -> str:
    """Return the address that the service's container always has on Podman's bridge, or an empty string."""
    address = get_network(service).address
    return address if re.fullmatch(r"10\.88(\.(25[0-5]|2[0-4][0-9]|1?[0-9]?[0-9])){2}", address) else ""


def list_node_ports(inventory: Inventory) -> list[int]:
    """Return the ports of SSH and of picluster, which stay open at every address."""
    daemons = (node.port + step for node in inventory.nodes for step in range(DAEMON_PORTS))
    return sorted({TUNNEL_PORT, *daemons, *(node.access.port for node in inventory.nodes)})


def list_declared_ports(services: Iterable[Service]) -> tuple[PortRange, ...]:
    """Return the ports that the inventory knows these services to have at their floating address."""
    ranges = []
    for service in services:
        ranges += [PortRange(port.number, port.inside, 1, port.protocol) for port in service.ports]
        ranges += [one for one in get_network(service).unmanaged_ports if one.can_be_redirected]
        ranges += [PortRange(number, number, 1, kind) for number in get_links(service).old_ports for kind in PROTOCOLS]
        ranges += [PortRange(number, number) for number in WEB_PORTS if service.answers_at]
    return tuple(ranges)


def find_exclusive_ports(inventory: Inventory, floating: FloatingAddress) -> Ports:
    """Return the ports at which only the services of the address answer.

    An app in the node's network may listen at any port. It gets all of them, unless the address is also for a service of
    another kind, or was that of a whole machine.
    """
    services = inventory.services_of(floating.name)
    containers = [service for service in services if service.container and service.run is RunMode.ONCE]
    has_unknown_ports = any(is_in_node_network(one) and (one.app or not one.ports) for one in containers)
    is_alone = len(containers) == len(services) and not (floating.was or floating.leads_to_sites)
    return Ports(list_declared_ports(containers), has_unknown_ports and is_alone)


def _find_used_ports(services: Sequence[Service]) -> Ports:
    is_all = any(service.container and service.container.uses_host_network for service in services)
    return Ports(list_declared_ports(services), is_all)


def list_owner_rules(inventory: Inventory, services: Sequence[Service]) -> Iterator[str]:
    """`services` are those of the node."""
    once = [service for service in services if service.run is RunMode.ONCE]
    if not any(service.container for service in once):
        return
    yield from _format_frame(inventory)
    for service in filter(is_in_node_network, once):
        yield OWNERS.rule("to_service", f"{GROUP} goto refuse", f"slice {slice_of(service.name)}")
    if fixed := [address for service in services if (address := get_fixed_address(service))]:
        yield OWNERS.rule("to_app", f"ip daddr {format_set(fixed)} goto refuse")
    for floating in inventory.configuration.addresses:
        if own := [service for service in services if service.address == floating.name]:
            exclusive = find_exclusive_ports(inventory, floating)
            yield from _list_socket_rules(floating, own, exclusive)
            yield from _list_container_rules(floating, own, exclusive) if floating.address.version == 4 else ()


def _format_frame(inventory: Inventory) -> Iterator[str]:
    yield from OWNERS.declare(HOOKS)
    yield from OWNERS.add_chains("translated", "to_service", "to_container", "to_docker", "to_app")
    yield from list_refusal_rules(OWNERS)
    node_ports = format_set(list_node_ports(inventory))
    # Each datagram is judged, since a device may keep its flow while another program takes the port.
    for rule in ("tcp flags & (syn | ack) != syn", f"meta l4proto {{ tcp, udp }} th dport {node_ports}"):
        yield OWNERS.rule("arriving", f"{rule} accept")
    yield from (OWNERS.rule("arriving", f"{rule} accept") for rule in ("ct direction reply", "ct state related"))
    for chain in ("passing", "leaving"):
        yield OWNERS.rule(chain, "ct state new ct status dnat goto translated")
    yield OWNERS.rule("translated", f"meta l4proto {{ tcp, udp }} ct original proto-dst {node_ports} accept")
    yield OWNERS.rule("to_container", f"ip daddr {CONTAINERS} ip daddr != {FIXED_ADDRESSES} goto refuse")
    yield OWNERS.rule("to_container", "goto to_docker")
    yield OWNERS.rule("to_docker", f"ip daddr {DOCKER_NETWORKS} fib daddr type != local goto refuse")
    yield OWNERS.rule("to_docker", "goto to_app")


def _list_socket_rules(floating: FloatingAddress, services: Sequence[Service], exclusive: Ports) -> Iterator[str]:
    """A container with a network of its own has a socket here too: that by which Podman reserves its port."""
    address = format_destination(floating.address)
    for service in (service for service in services if service.run is RunMode.ONCE):
        yield OWNERS.rule("arriving", f"{address} {GROUP} accept", f"slice {slice_of(service.name)}")
    yield from (
        OWNERS.rule("arriving", f"{address} {one} goto refuse", "slices -") for one in exclusive.list_selectors("th dport")
    )
    if (used := _find_used_ports(services)) != exclusive:
        yield from (OWNERS.rule("arriving", f"{address} {one} goto to_service") for one in used.list_selectors("th dport"))


def _list_container_rules(floating: FloatingAddress, services: Sequence[Service], exclusive: Ports) -> Iterator[str]:
    """These name the foreign containers, and not the own ones: after a failed update, a version with other settings runs."""
    networks = [get_network(one) for one in services if one.container and get_network(one).mode is NetworkMode.BRIDGE]
    own = [address for service in services if (address := get_fixed_address(service))]
    origin = format_destination(floating.address, "ct original ") + (f" ip daddr != {format_set(own)}" if own else "")
    chain = "to_container"
    if len(own) < len(networks) or any(network.is_address_implied for network in networks):
        # Podman has chosen the address of one, or may do so in a version that a rollback brings back.
        chain = "to_app" if any(network.podman_networks for network in networks) else "to_docker"
    key = "ct original proto-dst"
    yield from (OWNERS.rule("translated", f"{origin} {one} goto {chain}") for one in exclusive.list_selectors(key))
    if (used := _find_used_ports(services)) != exclusive:
        yield from (OWNERS.rule("translated", f"{origin} {one} goto to_app") for one in used.list_selectors(key))
