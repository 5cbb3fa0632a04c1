"""The rules that links between apps need on the node. The runtime writes those inside containers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.services.containers.name_server import has_name_server
from picluster.services.firewall.rule_file import SOURCE, Table
from picluster.services.links.name_servers import may_span_move
from picluster.services.links.peers import (
    MovedPort,
    can_translate,
    find_calling_address,
    list_moved_ports,
    list_old_addresses,
    list_peers,
)

TUNNEL_PORT = 7650
TUNNELS = Table("ip picluster_tunnels")
LINKS = Table("ip picluster_links")
HOOKS = {
    "rewrite": "nat hook output priority -110",
    "translate": "nat hook output priority -90",
    "here": "nat hook input priority 90",
    "elsewhere": "nat hook postrouting priority 90",
}


def list_link_rules(inventory: Inventory, services: Sequence[Service]) -> Iterator[str]:
    with_tunnels = (service for service in services if has_name_server(service))
    if ends := {peer.tunnel_end for service in with_tunnels for peer in list_peers(inventory, service)} - {""}:
        yield from TUNNELS.declare({"input": "filter hook input priority 0"})
        yield TUNNELS.rule("input", f"udp dport {TUNNEL_PORT} ip saddr != {{ {', '.join(sorted(ends))} }} drop")
    moved_ports = list_moved_ports(inventory)
    if rules := [rule for service in services for rule in list_service_rules(inventory, service, moved_ports)]:
        yield from (*LINKS.declare(HOOKS), *rules)


def list_service_rules(inventory: Inventory, service: Service, moved_ports: Sequence[MovedPort]) -> Iterator[str]:
    """Yield the rules that count while the service's container runs on this node."""
    condition = f"linked {service.name}"
    if can_translate(service) and not has_name_server(service):
        # The kernel translates a connection only once, and Podman has to do so if the port is on this node. So the first
        # chain only rewrites the packet, and the second one follows Podman's.
        for port, old_addresses in select_redirected_ports(inventory, service, moved_ports):
            old = f"{{ {', '.join(old_addresses)} }}"
            selector = f"{port.protocol} dport {port.format_numbers()}"
            new = port.new_address
            yield LINKS.rule("rewrite", f"ip daddr {old} {selector} {SOURCE} ip daddr set {new}", condition)
            yield LINKS.rule("translate", f"ct original ip daddr {old} ip daddr {new} {selector} dnat to {new}", condition)
    # Without these, a guard would see the container's own address if its front door is here, and else that of the node.
    for door in (other for other in inventory.services if other.guarded_ports and ":" not in other.answers_at):
        if address := find_calling_address(inventory, service):
            nodes = (str(node.address) for node in inventory.nodes if node.address and node.address.version == 4)
            doors = ", ".join((door.answers_at, *nodes))
            ports = ", ".join(map(str, door.guarded_ports))
            rule = f"{SOURCE} ip daddr {{ {doors} }} tcp dport {{ {ports} }} snat to {address}"
            yield from (LINKS.rule(chain, rule, condition) for chain in ("here", "elsewhere"))


def select_redirected_ports(
    inventory: Inventory, service: Service, moved_ports: Sequence[MovedPort]
) -> Iterator[tuple[MovedPort, list[str]]]:
    """Yield each port with the addresses from which the service's calls are led to it.

    An app that has not moved yet still answers at its old address. Those that wait too will move with it, unless one end of
    the link is a DNS server.
    """
    for port in moved_ports:
        if (service.is_held or not port.service.is_held) and port.is_open_to(service):
            is_apart = port.service.is_held and may_span_move(inventory, service, port)
            if addresses := [old for old in list_old_addresses(service, port) if not (is_apart and old == port.old_address)]:
                yield port, addresses
