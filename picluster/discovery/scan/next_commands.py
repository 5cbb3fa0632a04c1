"""Suggests the command that the user should run next for each machine that was found."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence

from picluster.core.model.inventory import Inventory
from picluster.discovery.scan.hosts import DEFAULT_NAMES, Affiliation
from picluster.discovery.scan.matching import DiscoveredMachine

NAME = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,30}[a-z0-9])?")
"""A node's name, as inventories allow it."""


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
