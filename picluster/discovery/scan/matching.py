"""Matches the machines that were found with the nodes of an inventory, finds what the inventory lacks about them, and
suggests the next command for each.

Signs by priority: its agent, the card that picluster wrote for it, serial number, MAC, address, name. Serial number and MAC
belong to the board; an address can be another machine's tomorrow. Only missing values are offered for the inventory: an
existing value is never replaced.
"""

from __future__ import annotations

import enum
import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.discovery.scan.hosts import DEFAULT_NAMES, Affiliation, Host, find_affiliation, is_pi

NAME = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,30}[a-z0-9])?")
"""A node's name, as inventories allow it."""


class Sign(enum.Enum):
    """The evidence by which a machine is recognised as a node."""

    AGENT = "its agent"
    CARD = "its card"
    SERIAL = "its serial number"
    MAC = "its MAC"
    ADDRESS = "its address"
    NAME = "its name"


@frozen_dataclass
class Match:
    """The node that a machine was recognised as, and the evidence for that."""

    node: str
    sign: Sign


@frozen_dataclass
class DiscoveredMachine:
    """A machine that is listed: a Pi, one with an agent, or a node of the inventory."""

    host: Host
    standing: Affiliation
    match: Match | None = None
    """The node of the inventory that it is or will be."""

    @property
    def node(self) -> str:
        """The machine's name in the inventory; empty if the inventory does not have it."""
        return self.match.node if self.match is not None else ""

    @property
    def display_name(self) -> str:
        return self.host.name or self.node or self.host.address


def match_host_to_node(host: Host, inventory: Inventory) -> Match | None:
    """Return which node of the cluster the machine is, or None. The strongest evidence counts: its agent, then its fresh
    card, serial number, MAC, address and name. An agent or card of this cluster may name a node that the inventory
    lacks."""
    if host.agent is not None and host.agent.cluster == inventory.cluster:
        return Match(host.agent.node, Sign.AGENT)
    if host.card is not None and host.card.cluster == inventory.cluster:
        return Match(host.card.node, Sign.CARD)
    for sign in (Sign.SERIAL, Sign.MAC, Sign.ADDRESS, Sign.NAME):
        for node in inventory.nodes:
            if _matches_by(sign, host, node):
                return Match(node.name, sign)
    return None


def _matches_by(sign: Sign, host: Host, node: Node) -> bool:
    """Return whether the machine has the node's serial number, MAC, address or name, whichever `sign` selects."""
    match sign:
        case Sign.SERIAL:
            return bool(host.serial) and host.serial == node.serial
        case Sign.MAC:
            return bool(host.mac) and host.mac == node.mac
        case Sign.ADDRESS:
            return str(node.address) in host.addresses
        case _:
            return host.name == node.name


def drop_floating_addresses(hosts: Iterable[Host], inventory: Inventory | None) -> tuple[Host, ...]:
    """Return the hosts without what only the neighbour table has of floating addresses.

    A holder may answer for one with a MAC that nothing else reveals, such as that of its Wi-Fi.
    """
    floating = {str(one.address) for one in inventory.configuration.addresses} if inventory is not None else set()
    remaining = (
        host if host.announced else replace(host, addresses=tuple(one for one in host.addresses if one not in floating))
        for host in hosts
    )
    return tuple(host for host in remaining if host.announced or host.addresses)


def classify_hosts(
    hosts: Iterable[Host], inventory: Inventory | None
) -> tuple[tuple[DiscoveredMachine, ...], tuple[str, ...]]:
    """Return the machines to list (Pis, machines with an agent, and nodes of the inventory), and the names of all other
    machines."""
    machines: list[DiscoveredMachine] = []
    other_names: list[str] = []
    for host in drop_floating_addresses(hosts, inventory):
        node_match = match_host_to_node(host, inventory) if inventory is not None else None
        if is_pi(host) or host.agent is not None or node_match is not None:
            machines.append(
                DiscoveredMachine(
                    host, find_affiliation(host, inventory.cluster if inventory is not None else ""), node_match
                )
            )
        else:
            other_names.append(host.name)
    return tuple(machines), tuple(other_names)


@frozen_dataclass
class Offer:
    """Settings that the inventory lacks for a node."""

    node: str
    settings: Mapping[str, str]
    """The missing values, under the keys `serial` and `mac`."""
    sign: Sign
    """The evidence by which the node was recognised."""

    @property
    def settings_text(self) -> str:
        """The settings as a text for users, such as `serial 10000000abcdef04, mac b8:27:eb:00:00:01`."""
        return ", ".join(f"{key} {value}" for key, value in self.settings.items())


def find_missing_board_settings(machines: Sequence[DiscoveredMachine], inventory: Inventory) -> tuple[Offer, ...]:
    """Return the serial numbers and MACs that the inventory lacks for nodes that exactly one machine matches. Machines of
    another cluster are left out, and so are values that another node has already."""
    node_offers = []
    for machine in machines:
        node = inventory.node(machine.node)
        matching_machines = [other for other in machines if other.node == machine.node]
        if node is None or machine.match is None or len(matching_machines) > 1 or machine.standing is Affiliation.FOREIGN:
            continue
        values_in_use = {value for other in inventory.nodes for value in (other.serial, other.mac)}
        old_and_new = {"serial": (node.serial, machine.host.serial), "mac": (node.mac, machine.host.mac)}
        settings = {key: new for key, (old, new) in old_and_new.items() if old is None and new and new not in values_in_use}
        if settings:
            node_offers.append(Offer(node.name, settings, machine.match.sign))
    return tuple(node_offers)


def suggest_next_commands(
    machines: Sequence[DiscoveredMachine], inventory: Inventory | None, inventory_name: str
) -> tuple[str, ...]:
    """Return the command to run next for each machine, in their order; an empty string if there is nothing to do, or the
    machine belongs to another cluster. `inventory_name` is the inventory as users type it."""
    taken_names = set(inventory.node_names) if inventory is not None else set()
    taken_names |= {machine.host.name for machine in machines}
    return tuple(_suggest_command(machine, inventory, shlex.quote(inventory_name), taken_names) for machine in machines)


def _suggest_command(
    machine: DiscoveredMachine, inventory: Inventory | None, inventory_name: str, taken_names: set[str]
) -> str:
    """Return the command that brings the machine into the cluster (`new`, `up` or `node add`); an empty string if it is in a
    cluster already. A proposed node name is added to `taken_names`."""
    if machine.standing in (Affiliation.OURS, Affiliation.FOREIGN):
        return ""
    if inventory is None:
        return "picluster new home"
    if inventory.node(machine.node) is not None:
        return f"picluster up {inventory_name}"  # one Pi alone is no cluster yet
    name = (
        machine.node
        or _custom_host_name(machine)
        or next(free for number in range(1, 1_000) if (free := f"pi{number}") not in taken_names)
    )
    taken_names.add(name)
    # A Pi whose host name is the node's name is found by that name.
    address_option = f" --address {machine.host.address}" if name != machine.host.name and machine.host.address else ""
    return f"picluster node add {name} {inventory_name}{address_option}"


def _custom_host_name(machine: DiscoveredMachine) -> str:
    """Return the machine's host name if it is a valid node name and not a default one; otherwise an empty string."""
    name = machine.host.name
    return name if NAME.fullmatch(name) and name not in DEFAULT_NAMES else ""
