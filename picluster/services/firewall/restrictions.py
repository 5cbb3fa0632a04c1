"""The packet rules for ports that are open to the Pis, and besides them only to some apps or networks.

Containers and VPN devices leave their node with one of its addresses. So each node judges what it forwards, and the node
with the port can then trust the others' addresses. A node's own programs pass, except the apps among them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from ipaddress import IPv4Address, IPv4Network

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import PortRange
from picluster.core.model.inventory import Inventory, Node, Role
from picluster.core.model.services import RunMode, Service, slice_of
from picluster.runtime.rules.rule_file import ADDRESS, ALWAYS, GROUP, Table, format_set, list_refusal_rules
from picluster.services.firewall.address_owners import (
    Ports,
    find_exclusive_ports,
    format_destination,
    format_range,
    get_fixed_address,
    is_in_node_network,
    list_declared_ports,
    list_node_ports,
)
from picluster.services.links.peers import find_network_owner
from picluster.services.old_addresses.packet_rules import PRIVATE_NETWORKS

RESTRICTED = Table("inet picluster_restricted")
HOOKS = {
    "arriving": "filter hook prerouting priority -150",
    "leaving": "filter hook output priority -150",
    "left": "filter hook output priority 0",
}
"""Old addresses are replaced at -350, and Podman and the links translate at -100."""
FAMILIES = {4: "ip", 6: "ip6"}
GUESTS = "guests"
"""With an IP version behind it, the set for the computer that runs a drill. No load empties it."""


@frozen_dataclass
class Restriction:
    service: Service
    ports: tuple[PortRange, ...]
    apps: tuple[Service, ...] | None
    """The containers that may use the ports, or None for all."""
    networks: tuple[str, ...] = ()
    """The IPv4 networks that may."""


@frozen_dataclass
class Tunnel:
    """The VPN, whose devices appear with its floating address."""

    interface: str
    address: str
    is_shared: bool
    """Whether other services have that address too."""


def list_restriction_rules(
    inventory: Inventory, node: Node, services: Sequence[Service], restrictions: Sequence[Restriction], vpn: Tunnel | None
) -> Iterator[str]:
    """`services` are those of the node."""
    if not restrictions or node.role is not Role.MEMBER:
        return
    yield from _format_frame(
        inventory, vpn, has_ipv6=any(_is_called_by_ipv6(inventory, one.service) for one in restrictions)
    )
    for number, restriction in enumerate(restrictions, start=1):
        chain = f"senders_{number}"
        places = list(_list_places(inventory, restriction, is_candidate=restriction.service in services))
        yield from RESTRICTED.add_chains(chain)
        yield from (RESTRICTED.rule(chain, f"{sender} return") for sender in _list_senders(inventory, restriction, vpn))
        yield RESTRICTED.rule(chain, "goto from_nodes")
        yield from (RESTRICTED.rule("arriving", f"{place} jump {chain}", condition) for place, condition in places)
        if strangers := _list_unlinked_programs(services, restriction):
            chain = f"programs_{number}"
            yield from RESTRICTED.add_chains(chain)
            yield from (RESTRICTED.rule(chain, f"{GROUP} goto refuse", f"slice {slice_of(one.name)}") for one in strangers)
            yield from (RESTRICTED.rule("sent", f"{place} jump {chain}", condition) for place, condition in places)


def _format_frame(inventory: Inventory, vpn: Tunnel | None, *, has_ipv6: bool) -> Iterator[str]:
    yield from RESTRICTED.declare(HOOKS)
    yield from RESTRICTED.add_chains("sent", "from_nodes")
    yield from list_refusal_rules(RESTRICTED)
    yield f"{ALWAYS} add set {RESTRICTED.name} cards {{ type ether_addr; flags dynamic, timeout; timeout 10m; size 256; }}"
    members = [node for node in inventory.nodes if node.role is Role.MEMBER]
    known = [
        *(node.address for node in members if node.address),
        *(one.address for one in inventory.configuration.addresses),
    ]
    for version, family in FAMILIES.items():
        yield f"{ALWAYS} add set {RESTRICTED.name} {GUESTS}{version} {{ type ipv{version}_addr; flags timeout; }}"
        name = f"{RESTRICTED.name} nodes{version}"
        yield from (f"{ALWAYS} add set {name} {{ type ipv{version}_addr; }}", f"{ALWAYS} flush set {name}")
        if addresses := [address for address in known if address.version == version]:
            yield f"{ALWAYS} add element {name} {format_set(addresses)}"
        yield f"heard {version} add element {name} {{ {ADDRESS} }}"
        if has_ipv6:  # a node calls from any of its many addresses, so it is known by the card on which its agent sends
            is_agent = f"{family} saddr @nodes{version} udp dport {format_set(node.port for node in members)}"
            yield RESTRICTED.rule("arriving", f"{is_agent} update @cards {{ ether saddr }}")
    for rule in ("ct state { established, related }", "iif lo", f"ip saddr @{GUESTS}4", f"ip6 saddr @{GUESTS}6"):
        yield RESTRICTED.rule("arriving", f"{rule} accept")
    yield from (RESTRICTED.rule(chain, "ct state new goto sent") for chain in ("leaving", "left"))
    yield RESTRICTED.rule("from_nodes", "fib daddr type != local goto refuse")
    if vpn and not vpn.is_shared:  # a node that has missed an `up` still forwards the devices
        yield RESTRICTED.rule("from_nodes", f"ip saddr {vpn.address} goto refuse")
    yield from (
        RESTRICTED.rule("from_nodes", f"{family} saddr @nodes{version} return") for version, family in FAMILIES.items()
    )
    if has_ipv6:
        yield RESTRICTED.rule("from_nodes", "meta nfproto ipv6 ether saddr @cards return")
    yield RESTRICTED.rule("from_nodes", "goto refuse")


def _is_called_by_ipv6(inventory: Inventory, service: Service) -> bool:
    floating = inventory.configuration.find_address(service.address or "")
    nodes = (node.address for node in inventory.candidates(service) if service.run is RunMode.EVERYWHERE)
    return any(address and address.version == 6 for address in (floating and floating.address, *nodes))


def _list_senders(inventory: Inventory, restriction: Restriction, vpn: Tunnel | None) -> Iterator[str]:
    """Yield the expressions for those who may use the ports besides the nodes."""
    if restriction.apps is None:
        yield from ('iifname "podman*"', 'iifname "docker0"')
        # The name of an owner's bridge may begin like Docker's.
        not_home = f" ip saddr != {inventory.subnet}" if isinstance(inventory.subnet, IPv4Network) else ""
        yield f'iifname "br-*" ip saddr {format_set(PRIVATE_NETWORKS)}{not_home}'
    elif fixed := {get_fixed_address(find_network_owner(inventory, app)) for app in restriction.apps} - {""}:
        yield f'iifname "podman*" ip saddr {format_set(sorted(fixed))}'
    networks = [IPv4Network(network) for network in restriction.networks]
    if networks:
        yield f"ip saddr {format_set(networks)}"
    if vpn and any(IPv4Address(vpn.address) in network for network in networks):
        yield f'iifname "{vpn.interface}"'
    if isinstance(inventory.subnet, IPv4Network) and any(map(inventory.subnet.subnet_of, networks)):
        yield "ip6 saddr { fc00::/7, fe80::/10 }"


def _list_unlinked_programs(services: Sequence[Service], restriction: Restriction) -> list[Service]:
    apps = (one for one in services if one.container and one.run is RunMode.ONCE and is_in_node_network(one))
    return [] if restriction.apps is None else [app for app in apps if app not in restriction.apps]


def _list_places(inventory: Inventory, restriction: Restriction, *, is_candidate: bool) -> Iterator[tuple[str, str]]:
    """Yield the expression for each way to the ports, and the condition under which it leads to the service."""
    service = restriction.service
    floating = inventory.configuration.find_address(service.address or "")
    # Until an app has moved in, and after it has left, Docker may have its port at a node's own address.
    is_here = f"{'arrived' if service.is_held else 'present'} {service.app}" if service.app else ALWAYS
    spared = list_node_ports(inventory)
    for ports in restriction.ports:
        selector = f"{ports.protocol} dport {format_range(ports.number, ports.count)}"
        if ports.at:
            yield f"{format_destination(ports.at)} {selector}", ALWAYS
        else:
            if any(ports.number <= number < ports.number + ports.count for number in spared):
                selector += f" {ports.protocol} dport != {format_set(spared)}"
            yield from [(f"{format_destination(floating.address)} {selector}", ALWAYS)] if floating else ()
            for version, family in FAMILIES.items():
                others = [one for one in _list_other_owners(inventory, service, ports) if (":" in one) == (version == 6)]
                rest = (
                    f"{family} daddr != {format_set(others)} {selector}"
                    if others
                    else f"meta nfproto ipv{version} {selector}"
                )
                yield from [(f"{rest} fib daddr type local", is_here)] if is_candidate else ()
                yield f"{rest} {family} daddr @nodes{version} fib daddr type != local", is_here
        if restriction.apps is not None and (address := get_fixed_address(service)):
            yield f"ip daddr {address} {ports.protocol} dport {format_range(ports.inside, ports.count)}", ALWAYS


def _list_other_owners(inventory: Inventory, service: Service, ports: PortRange) -> Iterator[str]:
    """Yield the floating addresses at which this port is another service's."""
    for floating in (one for one in inventory.configuration.addresses if one.name != service.address):
        declared = Ports(list_declared_ports(inventory.services_of(floating.name)))
        if any(one.include(ports.protocol, ports.number) for one in (declared, find_exclusive_ports(inventory, floating))):
            yield str(floating.address)
