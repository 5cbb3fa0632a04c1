"""The nftables rules by which every node passes the ports of an old address on.

A packet keeps its sender, so an app sees its clients, and a visitor from the internet never passes for a Pi:

    client → old address     whichever node gets the packet hands it unchanged to the node that has the new address
    that node                replaces the destination before the kernel tracks the connection, and marks that connection
    app → client             each answer of a marked connection gets the old address as its source

The first node keeps no state, so connections outlast a takeover of the old address. What comes from a node's own programs,
containers or tunnels is rewritten on that node, since the answers return there.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from ipaddress import IPv4Network, collapse_addresses

from picluster.core.model.inventory import Inventory, Node, Role
from picluster.errors import ProvisionError
from picluster.runtime.rules.rule_file import ALWAYS, Table, reserve_ports
from picluster.services.old_addresses.ports import (
    MOST_ADDRESSES,
    PassedPorts,
    explain_too_many_addresses,
    find_floating,
    find_given_up_address,
    is_only_passed_on,
    list_holder_ports,
    list_passed_ports,
)
from picluster.services.old_addresses.section import WEB_PORTS, get_old_addresses

TABLE = "ip picluster_old"
OLD = Table(TABLE)
OLD_PROXY = Table("ip picluster_old_door")
PRIVATE_NETWORKS = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")
MARK_SHIFT = 24
MARK_MASK = MOST_ADDRESSES << MARK_SHIFT
"""The bits of a mark that number the old address. Podman, Kubernetes and Tailscale use lower ones."""
HANDED_TTL = 8
"""A packet that one node hands to another arrives with this TTL, and is not handed on again. Nodes disagree for a moment
when an app comes or goes, and `dup` itself never drops a packet for its TTL (net/ipv4/netfilter/nf_dup_ipv4.c)."""
HOOKS = {
    "arriving": "filter hook prerouting priority -350",
    "leaving": "route hook output priority -350",
    "arrived": "filter hook prerouting priority -190",
    "left": "filter hook output priority -190",
    "sources": "nat hook postrouting priority 90",
    "answers_in": "filter hook input priority 200",
    "answers_out": "filter hook postrouting priority 200",
}
"""Fragments are joined at -400, connections are tracked at -200, and sources are translated at 100."""


def list_old_address_rules(inventory: Inventory, node: Node) -> Iterator[str]:
    if node.role is not Role.MEMBER and not find_given_up_address(inventory, node.name):
        return
    if excess := explain_too_many_addresses(inventory):  # `up APP` mixes the inventory with what is installed
        raise ProvisionError(". ".join(excess))
    passed = list_passed_ports(inventory)
    floating_addresses = (one for one in inventory.configuration.addresses if is_only_passed_on(inventory, one))
    remainders = {str(floating.address): inventory.node(floating.was) for floating in floating_addresses}
    old_addresses = list(dict.fromkeys((*(ports.old_address for ports in passed), *remainders)))
    if old_addresses:
        yield from _format_frame()
    for number, old in enumerate(old_addresses, start=1):
        mark = number << MARK_SHIFT
        yield from _format_answer_rules(old, mark)
        is_counted = find_floating(inventory, old) is None
        yield from _format_port_lines([ports for ports in passed if ports.old_address == old], mark, is_counted=is_counted)
        if old in remainders:
            yield from _format_remainder(inventory, old, remainders[old], node.name, mark)


def list_reverse_proxy_rules(inventory: Inventory, node: Node) -> Iterator[str]:
    """Keep unlisted visitors from the reverse proxy of an old Pi, which has taken the ports of its proxy.

    It has to answer the other nodes, and the home reaches it on each of them anyway.
    """
    given_up = find_given_up_address(inventory, node.name)
    old = str(given_up.address if given_up else node.address)
    limited = (ports for ports in get_old_addresses(inventory).ports if ports.address == old and ports.senders is not None)
    home = (*PRIVATE_NETWORKS, *([str(inventory.subnet)] if inventory.subnet and inventory.subnet.version == 4 else []))
    for ports in (ports for ports in limited if ports.protocol == "tcp" and node.address):
        senders = _format_networks((*home, *(ports.senders or ())))
        for number in (number for number in WEB_PORTS if number in ports.numbers):
            yield from OLD_PROXY.declare({"input": "filter hook input priority 0"})
            yield OLD_PROXY.rule("input", f"ip daddr {node.address} tcp dport {number} ip saddr != {senders} drop")


def _format_frame() -> Iterator[str]:
    yield from OLD.declare(HOOKS)
    clients = "type ipv4_addr . inet_service; flags dynamic, timeout; timeout 1d; size 1024;"
    yield f"{ALWAYS} add set {TABLE} clients {{ {clients} }}"
    yield OLD.rule("arriving", "iifname lo accept")
    yield OLD.rule("leaving", "ct state untracked accept")  # the copy that `dup` sends
    for chain in ("arrived", "left"):  # a client may use one port for the old address and then for the new one
        yield OLD.rule(chain, f"ct direction original ct mark set ct mark & {0xFFFFFFFF ^ MARK_MASK:#x}")


def _format_answer_rules(old: str, mark: int) -> Iterator[str]:
    # The holder's own programs call the address from that address, and their answers would be passed on too.
    yield OLD.rule("sources", f"meta mark & {MARK_MASK:#x} == {mark:#x} ip saddr {old} masquerade")
    for chain in ("arrived", "left"):
        yield OLD.rule(chain, f"meta mark & {MARK_MASK:#x} == {mark:#x} ct mark set ct mark | {mark:#x}")
    for chain in ("answers_in", "answers_out"):
        is_answer = f"meta l4proto {{ tcp, udp }} ct direction reply ct mark & {MARK_MASK:#x} == {mark:#x}"
        yield OLD.rule(chain, f"{is_answer} ip saddr set {old}")


def _format_port_lines(passed: Sequence[PassedPorts], mark: int, *, is_counted: bool) -> Iterator[str]:
    """With `is_counted`, the clients of an address that does not float are noted for `picluster doctor`."""
    for old, new in dict.fromkeys((ports.old_address, ports.new_address) for ports in passed):
        yield from _format_chain(old, new, mark, is_counted=is_counted)
    for ports in passed:
        condition = f"{'arrived' if ports.is_awaited else 'present'} {ports.app}" if ports.app else ALWAYS
        selector = f"{ports.protocol} dport {ports.format_numbers()}"
        if ports.senders is not None:
            filters = _format_sender_filters(ports.old_address, selector, ports.senders)
            yield from (OLD.rule("arriving", rule, condition) for rule in filters)
        yield from _format_selection(ports.old_address, ports.new_address, selector, mark, condition)
        yield reserve_ports(ports.format_numbers())  # the answers to the node's own connections would be passed on


def _format_sender_filters(old: str, selector: str, senders: Sequence[str]) -> Iterator[str]:
    """Drop all other senders, except the containers of this node's Podman and Docker. The name of an owner's bridge may
    begin like Docker's, so a container also needs a private address."""
    others = f" ip saddr != {_format_networks(senders)}" if senders else ""
    yield f'ip daddr {old} {selector} iifname != "podman*" iifname != "docker0" iifname != "br-*"{others} drop'
    yield f'ip daddr {old} {selector} iifname "br-*" ip saddr != {_format_networks((*senders, *PRIVATE_NETWORKS))} drop'


def _format_networks(networks: Sequence[str]) -> str:
    return f"{{ {', '.join(map(str, collapse_addresses(map(IPv4Network, networks))))} }}"


def _name_chain(old: str, new: str) -> str:
    return f"from_{old}_to_{new}".replace(".", "_")


def _format_chain(old: str, new: str, mark: int, *, is_counted: bool = False, is_own: bool = False) -> Iterator[str]:
    chain = _name_chain(old, new)
    yield f"{ALWAYS} add chain {TABLE} {chain}"
    if is_counted:
        yield OLD.rule(chain, "fib daddr . iif type local meta l4proto { tcp, udp } update @clients { ip saddr . th dport }")
    yield OLD.rule(chain, f"ip daddr set {new}")
    if is_own:  # a Pi that has the old address as its own again must stay reachable
        yield OLD.rule(chain, f"fib daddr type != local ip daddr set {old} accept")
    is_elsewhere = "fib daddr . iif oif exists"
    yield OLD.rule(chain, f"{is_elsewhere} ip ttl <= {HANDED_TTL} drop")
    yield OLD.rule(chain, f"{is_elsewhere} ip daddr set {old} ip ttl set {HANDED_TTL + 1} dup to {new} drop")
    yield OLD.rule(chain, f"meta mark set meta mark | {mark:#x}")


def _format_selection(old: str, new: str, selector: str, mark: int, condition: str = ALWAYS) -> Iterator[str]:
    yield OLD.rule("arriving", f"ip daddr {old} {selector} goto {_name_chain(old, new)}", condition)
    rewrite = f"ip daddr set {new} meta mark set meta mark | {mark:#x} accept"
    yield OLD.rule("leaving", f"ip daddr {old} {selector} {rewrite}", condition)


def _format_remainder(inventory: Inventory, old: str, former: Node | None, node: str, mark: int) -> Iterator[str]:
    """Without a `former` node the other ports are closed, so that an old port forwarding does not lead to the holder."""
    selector = f"meta l4proto {{ tcp, udp }} th dport != {{ {', '.join(map(str, list_holder_ports(inventory)))} }}"
    if former is None or former.address is None or former.address.version != 4:
        yield OLD.rule("arriving", f"ip daddr {old} {selector} drop")
        return
    yield from _format_chain(old, str(former.address), mark, is_own=former.name == node)
    yield from _format_selection(old, str(former.address), selector, mark)
