"""Matches the machines that were found with the nodes of an inventory, and finds what the inventory lacks about them.

Signs by priority: its agent, the card that picluster wrote for it, serial number, MAC, address, name. Serial number and MAC
belong to the board; an address can be another machine's tomorrow. Only missing values are offered for the inventory: an
existing value is never replaced.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from picluster.core.model.inventory import Inventory, Node
from picluster.discovery.scan.hosts import Affiliation, Host, is_pi, standing


class Sign(enum.Enum):
    """By what a node is recognised."""

    AGENT = "its agent"
    CARD = "its card"
    SERIAL = "its serial number"
    MAC = "its MAC"
    ADDRESS = "its address"
    NAME = "its name"


@dataclass(frozen=True, slots=True)
class Match:
    node: str
    sign: Sign


@dataclass(frozen=True, slots=True)
class Found:
    """A machine that is listed: a Pi, one with an agent, or a node of the inventory."""

    host: Host
    standing: Affiliation
    match: Match | None = None
    """The node of the inventory that it is or will be."""

    @property
    def node(self) -> str:
        """Its name in the inventory; empty where the inventory does not have it."""
        return self.match.node if self.match is not None else ""

    @property
    def called(self) -> str:
        """Its name; or else its node's name, or its address."""
        return self.host.name or self.node or self.host.address


def match(host: Host, inventory: Inventory) -> Match | None:
    if host.agent is not None and host.agent.cluster == inventory.cluster:
        return Match(host.agent.node, Sign.AGENT)
    if host.card is not None and host.card.cluster == inventory.cluster:
        return Match(host.card.node, Sign.CARD)
    for sign in (Sign.SERIAL, Sign.MAC, Sign.ADDRESS, Sign.NAME):
        for node in inventory.nodes:
            if _shows(sign, host, node):
                return Match(node.name, sign)
    return None


def _shows(sign: Sign, host: Host, node: Node) -> bool:
    match sign:
        case Sign.SERIAL:
            return bool(host.serial) and host.serial == node.serial
        case Sign.MAC:
            return bool(host.mac) and host.mac == node.mac
        case Sign.ADDRESS:
            return str(node.address) in host.addresses
        case _:
            return host.name == node.name


def found_among(hosts: Iterable[Host], inventory: Inventory | None) -> tuple[tuple[Found, ...], tuple[str, ...]]:
    """Pis, machines with an agent and nodes of the inventory; and the names of all other machines."""
    found: list[Found] = []
    others: list[str] = []
    for host in hosts:
        known = match(host, inventory) if inventory is not None else None
        if is_pi(host) or host.agent is not None or known is not None:
            found.append(Found(host, standing(host, inventory.cluster if inventory is not None else ""), known))
        else:
            others.append(host.name)
    return tuple(found), tuple(others)


@dataclass(frozen=True, slots=True)
class Offer:
    """Settings that the inventory lacks for a node."""

    node: str
    settings: Mapping[str, str]
    """`serial`, `mac`."""
    sign: Sign
    """By what the node was recognised."""

    @property
    def words(self) -> str:
        return ", ".join(f"{key} {value}" for key, value in self.settings.items())


def offers(found: Sequence[Found], inventory: Inventory) -> tuple[Offer, ...]:
    """Missing settings of nodes that exactly one machine matches. Values that another node has already are left out."""
    made = []
    for machine in found:
        node = inventory.node(machine.node)
        rivals = [other for other in found if other.node == machine.node]
        if node is None or machine.match is None or len(rivals) > 1 or machine.standing is Affiliation.FOREIGN:
            continue
        taken = {value for other in inventory.nodes for value in (other.serial, other.mac)}
        heard = {"serial": (node.serial, machine.host.serial), "mac": (node.mac, machine.host.mac)}
        settings = {key: new for key, (old, new) in heard.items() if old is None and new and new not in taken}
        if settings:
            made.append(Offer(node.name, settings, machine.match.sign))
    return tuple(made)
