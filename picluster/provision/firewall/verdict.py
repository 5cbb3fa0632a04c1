"""Decides which ports a node's firewall blocks, from probes and, where there is none, from ufw's rules."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Interface, IPv4Network

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.local_network import is_container_bridge
from picluster.core.texts.amounts import join_with_and
from picluster.provision.facts import Facts
from picluster.provision.firewall.needs import NeededPort, Use
from picluster.provision.firewall.remote.probes import Arrival
from picluster.provision.firewall.remote.state import FirewallState
from picluster.provision.firewall.ufw import ANYWHERE, BRIDGE, BRIDGES, CONTAINERS, Ufw, format_rules


@frozen_dataclass
class OwnAddress:
    """Where the other nodes call a node."""

    address: str
    interface: str
    home: IPv4Network

    def widen(self, peer: str) -> IPv4Network:
        """Return the network to allow for a peer: the whole home, since addresses change and nodes are added."""
        return self.home if IPv4Address(peer) in self.home else IPv4Network(peer)


@frozen_dataclass
class Target:
    name: str
    own: OwnAddress
    firewall: FirewallState
    ports: tuple[NeededPort, ...]
    peers: Mapping[str, str]
    """The addresses of the other nodes, as far as they are known."""

    @property
    def ufw(self) -> Ufw | None:
        settings = self.firewall.ufw
        return Ufw(settings.rules, settings.accepts_by_default) if settings else None

    @property
    def located_ports(self) -> list[NeededPort]:
        """The ports, each with the address at which it is called."""
        return [replace(port, at=port.at or self.own.address) for port in self.ports]

    def list_likely_sources(self, port: NeededPort) -> list[IPv4Network]:
        """Return the senders for which ufw's rules are read if there is no probe. The owner may have allowed each node."""
        peers = [address for name, address in self.peers.items() if port.senders is None or name in port.senders]
        return [self.own.home] if port.is_for_clients else [IPv4Network(address) for address in peers]

    def list_probed_ports(self, sender: str) -> list[NeededPort]:
        """A port with `ufw limit` is left out, since probes would count against the sender."""
        ufw = self.ufw
        return [
            port
            for port in self.ports
            if sender != self.name
            and (port.senders is None or sender in port.senders)
            and self.firewall.can_probe(port.protocol, port.number)
            and not (ufw and any(rule.action == "limit" for rule in ufw.list_rules(port)))
        ]


@frozen_dataclass
class Blockage:
    """The ports that one firewall of a node blocks in one direction."""

    node: str
    ports: tuple[NeededPort, ...]
    rules: tuple[str, ...] = ()
    """The commands that allow them, if the firewall is ufw."""
    is_outgoing: bool = False
    is_for_containers: bool = False
    """Whether the node's own containers are those who cannot reach the ports."""

    @property
    def is_serious(self) -> bool:
        return any(port.use is Use.REQUIRED for port in self.ports)

    def describe(self) -> str:
        unique = {(port.numbers, port.protocol): port for port in reversed(self.ports)}
        ports = join_with_and([str(port) for port in sorted(unique.values(), key=lambda port: port.number)])
        way = "outgoing traffic to " if self.is_outgoing else ""
        callers = " for its own containers" if self.is_for_containers else ""
        return f"the firewall of {self.node}{' (ufw)' if self.rules else ''} blocks {way}{ports}{callers}"


def find_own_address(inventory: Inventory, node: Node, facts: Facts) -> OwnAddress | None:
    """Return None if the node has no IPv4 address that the others are known to use."""
    floating = {floating.address for floating in inventory.configuration.addresses}
    subnet = inventory.subnet if isinstance(inventory.subnet, IPv4Network) else None
    candidates = [
        (address.ip != node.address, interface.wireless, address, interface.name)
        for interface in facts.interfaces
        if interface.up and not is_container_bridge(interface.name)
        for address in (IPv4Interface(text) for text in interface.addresses if ":" not in text)
        if address.ip not in floating and not address.is_loopback
        if address.ip == node.address or (address.ip in subnet if subnet else any(ip in address.network for ip in floating))
    ]
    if not candidates:
        return None
    _, _, address, name = min(candidates)
    return OwnAddress(str(address.ip), name, subnet if subnet and address.ip in subnet else address.network)


def judge_incoming(target: Target, arrivals: Mapping[str, Sequence[Arrival]]) -> Iterator[Blockage]:
    """Yield what ufw blocks, and then what another firewall does. `arrivals` are by the sender's name."""
    if not target.firewall.filters:
        return
    ufw = target.ufw
    own = target.own
    by_rule: dict[tuple[str, IPv4Network, str], list[NeededPort]] = defaultdict(list)
    by_others = []
    for port in target.located_ports:
        seen = [
            arrival
            for sender, received in arrivals.items()
            for arrival in received
            if (arrival.protocol, arrival.port) == (port.protocol, port.number)
            and (port.senders is None or sender in port.senders)
            and (not port.is_for_clients or IPv4Address(arrival.source) in own.home)
        ]
        if ufw and ufw.tells_apart(port, own.address):  # which is where the probes went
            seen = []
        dropped = [IPv4Network(arrival.source) for arrival in seen if not arrival.has_passed]
        for source in dropped if seen else target.list_likely_sources(port):
            if ufw is None or ufw.allows(port, source, own.interface):
                by_others += [port] if seen else []
            elif port.use is Use.REQUIRED or not ufw.is_left_to_owner(port, source, own.interface):
                action = "prepend allow" if ufw.find_rule(port, source, own.interface) else "allow"
                network = ANYWHERE if port.use is Use.ANYONE else own.widen(str(source[0]))
                # A rule for all destinations would override what the owner has chosen for another one.
                has_destinations = any(rule.destination != ANYWHERE for rule in ufw.list_rules(port))
                is_floating = port.at != own.address
                by_rule[action, network, port.at if has_destinations and is_floating else "any"].append(port)
    if by_rule:
        rules = tuple(
            rule for (action, network, at), ports in by_rule.items() for rule in format_rules(action, network, ports, at)
        )
        yield Blockage(target.name, tuple(dict.fromkeys(port for ports in by_rule.values() for port in ports)), rules)
    yield from _judge_own_containers(target, [port for ports in by_rule.values() for port in ports])
    if by_others:
        yield Blockage(target.name, tuple(dict.fromkeys(by_others)))


def _judge_own_containers(target: Target, offered: Sequence[NeededPort]) -> Iterator[Blockage]:
    """Containers on other nodes appear as their node. What they reach, they must reach after a failover to this one.

    `offered` are the ports that get a rule for the home. A rule of the owner's that applies to containers stands.
    """
    ufw = target.ufw
    if ufw is None or ufw.accepts_by_default:
        return
    senders = (target.own.home, *map(IPv4Network, target.peers.values()))
    ports = tuple(
        port
        for port in target.located_ports
        if port.is_for_containers and ufw.find_rule(port, CONTAINERS, BRIDGE) is None
        if any((port.number, port.protocol) == (one.number, one.protocol) for one in offered)
        or any(ufw.allows(port, sender, target.own.interface) for sender in senders)
    )
    if ports:
        rules = tuple(format_rules(f"allow in on {BRIDGES}", ANYWHERE, ports))
        yield Blockage(target.name, ports, rules, is_for_containers=True)


def judge_outgoing(sender: Target, refused: Sequence[tuple[str, NeededPort]]) -> Iterator[Blockage]:
    """`refused` has the address and port of each probe that the sender's firewall has kept in."""
    by_network: dict[IPv4Network, list[NeededPort]] = defaultdict(list)
    for address, port in refused:
        if not port.is_for_clients:
            by_network[sender.own.widen(address)].append(port)
    if by_network and sender.firewall.filters:
        rules = (rule for network, ports in by_network.items() for rule in format_rules("allow out", network, ports))
        ports = tuple(dict.fromkeys(port for ports in by_network.values() for port in ports))
        yield Blockage(sender.name, ports, tuple(rules) if sender.ufw else (), is_outgoing=True)
