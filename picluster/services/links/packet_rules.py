"""The rules that links between apps need on the node. The runtime writes those inside containers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.runtime.places import GATEWAY
from picluster.runtime.rules.rule_file import SOURCE, Table
from picluster.services.containers.name_server import has_name_server
from picluster.services.links.machine_ports import LOOPBACK, list_gateway_ports, list_localhost_ports, needs_translation
from picluster.services.links.name_servers import may_span_move
from picluster.services.links.peers import (
    DOCKER_GATEWAY,
    MovedPort,
    can_translate,
    find_calling_address,
    find_held_address,
    list_moved_ports,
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
LOCALHOST = Table("ip picluster_localhost")
LOCALHOST_HOOKS = {
    "send": "filter hook output priority -150",
    "rewrite": "nat hook output priority -110",
    "translate": "nat hook output priority -90",
    "leave": "nat hook postrouting priority 90",
    "arrive": "filter hook prerouting priority -90",
    "deliver": "filter hook input priority 110",
}


def list_link_rules(inventory: Inventory, services: Sequence[Service]) -> Iterator[str]:
    with_tunnels = (service for service in services if has_name_server(service))
    if ends := {peer.tunnel_end for service in with_tunnels for peer in list_peers(inventory, service)} - {""}:
        yield from TUNNELS.declare({"input": "filter hook input priority 0"})
        yield TUNNELS.rule("input", f"udp dport {TUNNEL_PORT} ip saddr != {{ {', '.join(sorted(ends))} }} drop")
    moved_ports = list_moved_ports(inventory)
    if rules := [rule for service in services for rule in list_service_rules(inventory, service, moved_ports)]:
        for table, hooks in ((LINKS, HOOKS), (LOCALHOST, LOCALHOST_HOOKS)):
            yield from table.declare(hooks) if any(f" {table.name} " in rule for rule in rules) else ()
        yield from rules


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
        yield from _list_localhost_rules(inventory, service, condition)
    # Otherwise an access rule sees the container's own address if its reverse proxy is here, and else that of the node.
    for reverse_proxy in (other for other in inventory.services if other.guarded_ports and ":" not in other.answers_at):
        if address := find_calling_address(inventory, service):
            nodes = (str(node.address) for node in inventory.nodes if node.address and node.address.version == 4)
            reverse_proxies = ", ".join((reverse_proxy.answers_at, *nodes))
            ports = ", ".join(map(str, reverse_proxy.guarded_ports))
            rule = f"{SOURCE} ip daddr {{ {reverse_proxies} }} tcp dport {{ {ports} }} snat to {address}"
            yield from (LINKS.rule(chain, rule, condition) for chain in ("here", "elsewhere"))


def _list_localhost_rules(inventory: Inventory, service: Service, condition: str) -> Iterator[str]:
    """Yield the rules that lead a container's calls from 127.0.0.1 to other apps, from its own floating address.

    Linux routes no packet with a loopback address through another interface, unless `route_localnet` is set. That would also
    open the node's loopback to the network. So a packet has the floating address in its place whenever it is routed.
    """
    ports = list_localhost_ports(inventory, service)
    ports = [port for port in ports if _is_ready_for(service, port) and needs_translation(service, port)]
    own = find_held_address(inventory, service)
    rules = []
    for port in ports:
        selector = f"{port.protocol} dport {port.format_numbers()}"
        new = port.new_address
        rules += [
            (
                "rewrite",
                f"ip saddr {LOOPBACK} ip daddr {LOOPBACK} {selector} {SOURCE} ip saddr set {own} ip daddr set {new}",
            ),
            ("translate", f"ct original ip daddr {LOOPBACK} ip daddr {new} {selector} dnat to {new}"),
        ]
    if rules:
        is_translated = f"meta l4proto {{ tcp, udp }} ct original ip saddr {LOOPBACK} ct reply ip daddr {own}"
        rules += [
            ("leave", f"ct original ip saddr {LOOPBACK} ip saddr {own} snat to {own}"),
            ("send", f"{is_translated} ct direction original ip saddr set {own}"),
            ("arrive", f"{is_translated} ct direction reply ip daddr set {own}"),
            ("deliver", f"{is_translated} ct direction reply ip daddr set {LOOPBACK}"),
        ]
    yield from (LOCALHOST.rule(chain, rule, condition) for chain, rule in rules)


def select_redirected_ports(
    inventory: Inventory, service: Service, moved_ports: Sequence[MovedPort]
) -> Iterator[tuple[MovedPort, list[str]]]:
    """Yield each port with the addresses from which the service's calls are led to it, except the loopback."""
    addresses = {
        port: [port.old_address]
        for port in moved_ports
        if not (port.service.is_held and may_span_move(inventory, service, port))
    }
    for port in list_gateway_ports(inventory, service):
        addresses.setdefault(port, []).extend((GATEWAY, DOCKER_GATEWAY))
    yield from ((port, old) for port, old in addresses.items() if _is_ready_for(service, port))


def _is_ready_for(service: Service, port: MovedPort) -> bool:
    """An app that has not moved yet still answers at its old address. Those that wait too will move with it, unless one end
    of the link is a DNS server."""
    return (service.is_held or not port.service.is_held) and port.is_open_to(service)
