"""The next command for a machine that was found, as it is typed; empty where there is none."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence

from picluster.core.model.inventory import Inventory
from picluster.discovery.scan.hosts import DEFAULT_NAMES, Affiliation
from picluster.discovery.scan.matching import Found

NAME = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,30}[a-z0-9])?")
"""A node's name, as inventories allow it."""


def next_steps(found: Sequence[Found], inventory: Inventory | None, place: str) -> tuple[str, ...]:
    """A command for each machine, in their order; empty where there is nothing to do, or it belongs to another cluster.
    `place` is the inventory as users type it."""
    taken = set(inventory.node_names) if inventory is not None else set()
    taken |= {machine.host.name for machine in found}
    return tuple(_next_step(machine, inventory, shlex.quote(place), taken) for machine in found)


def _next_step(one: Found, inventory: Inventory | None, place: str, taken: set[str]) -> str:
    """Adds the names that it proposes to `taken`."""
    if one.standing in (Affiliation.OURS, Affiliation.FOREIGN):
        return ""
    if inventory is None:
        return "picluster new home"
    if inventory.node(one.node) is not None:
        return f"picluster up {place} --limit {one.node}"
    name = one.node or _own_name(one) or next(free for number in range(1, 1_000) if (free := f"pi{number}") not in taken)
    taken.add(name)
    # A Pi whose host name is the node's name is found by that name.
    address = f" --address {one.host.address}" if name != one.host.name and one.host.address else ""
    return f"picluster node add {name} {place}{address}"


def _own_name(one: Found) -> str:
    """Its host name, unless it is a default one."""
    name = one.host.name
    return name if NAME.fullmatch(name) and name not in DEFAULT_NAMES else ""
