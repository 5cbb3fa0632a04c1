"""The key `fence` of an address: whether the power of a silent holder is switched off, and whether its outlet allows it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from picluster.core.model.inventory import AUTO, FloatingAddress, Inventory, Node
from picluster.core.model.power import Plug
from picluster.inventory.section import Section
from picluster.inventory.value_reader import Table

WIRELESS = "wl"
"""How names of wireless interfaces begin (man 7 systemd.net-naming-scheme)."""


def with_fencing(
    addresses: Sequence[FloatingAddress], sections: Mapping[str, Table], nodes: Mapping[str, Node]
) -> tuple[FloatingAddress, ...]:
    """The addresses with the value of their `fence`."""
    return tuple(replace(floating, fence=_read_fence(floating, sections[floating.name], nodes)) for floating in addresses)


def _read_fence(floating: FloatingAddress, section: Table, nodes: Mapping[str, Node]) -> bool:
    fence = section.flag("fence", default=False)
    for wrong, fix in _obstacles(floating, nodes) if fence else ():
        section.add("fence", wrong, fix)
    return fence


def _obstacles(floating: FloatingAddress, nodes: Mapping[str, Node]) -> Iterator[tuple[str, str]]:
    if not floating.once:
        yield "no service that runs once has this address, which moves faster than an outlet switches", "Delete fence"
        return
    for name in floating.candidate_names:
        node = nodes.get(name)
        if node is None:
            continue
        if not isinstance(node.power, Plug):
            problem = f"{name} has no outlet that other nodes could switch"
            yield problem, f'Add power = {{ kind = "shelly", host = "…" }} to [nodes.{name}]; "tasmota" works, too'
        elif others := [other.name for other in nodes.values() if other.name != name and _share(other, node)]:
            yield f"{name} shares its outlet with {' and '.join(others)}", "Give each its own outlet"
        interface = node.interface or floating.interface
        if interface != AUTO and interface.startswith(WIRELESS):
            problem = f"{name} is connected by Wi-Fi ({interface}), whose pauses look like a failed node"
            yield problem, "Connect it by a cable, or delete fence"


def _share(one: Node, other: Node) -> bool:
    if one.power is None or other.power is None:
        return False
    return (one.power.device, one.power.outlet) == (other.power.device, other.power.outlet)


def complete(root: Table, inventory: Inventory) -> Inventory:
    nodes = {node.name: node for node in inventory.nodes}
    addresses = with_fencing(inventory.configuration.addresses, root.named_sections("addresses", "web"), nodes)
    return replace(inventory, configuration=replace(inventory.configuration, addresses=addresses))


PART = Section(keys={"addresses.*": ("fence",)}, complete=complete)
