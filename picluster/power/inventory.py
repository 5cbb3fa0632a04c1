"""The key `fence` of an address: whether the power of a silent holder is switched off, and whether its outlet allows it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from picluster.core.model.inventory import FloatingAddress, Inventory, Node
from picluster.core.model.local_network import is_wireless
from picluster.core.model.power import Plug
from picluster.inventory.section import Section
from picluster.inventory.value_reader import Table


def apply_fence_keys(
    addresses: Sequence[FloatingAddress], sections: Mapping[str, Table], nodes: Mapping[str, Node]
) -> tuple[FloatingAddress, ...]:
    return tuple(replace(floating, fence=_read_fence(floating, sections[floating.name], nodes)) for floating in addresses)


def _read_fence(floating: FloatingAddress, section: Table, nodes: Mapping[str, Node]) -> bool:
    """Return the flag `fence` of an address. If it is set, record a mistake for each obstacle to fencing."""
    fence = section.read_flag("fence", default=False)
    for problem, fix in _find_fencing_obstacles(floating, nodes) if fence else ():
        section.add("fence", problem, fix)
    return fence


def _find_fencing_obstacles(floating: FloatingAddress, nodes: Mapping[str, Node]) -> Iterator[tuple[str, str]]:
    """Yield (problem, fix) for each reason against fencing: no single-instance service, a missing or shared plug, or
    Wi-Fi."""
    if not floating.once:
        yield "this address has no single-instance service, so it moves faster than an outlet can switch", "Delete `fence`"
        return
    for name in floating.candidate_names:
        node = nodes.get(name)
        if node is None:
            continue
        if not isinstance(node.power, Plug):
            problem = f"{name} has no outlet that other nodes could switch"
            yield problem, f'Add power = {{ kind = "shelly", host = "…" }} to [nodes.{name}]; "tasmota" works, too'
        elif sharing_nodes := [
            other.name for other in nodes.values() if other.name != name and _is_on_same_outlet(other, node)
        ]:
            yield f"{name} shares its outlet with {' and '.join(sharing_nodes)}", "Give each its own outlet"
        interface = node.interface or floating.interface
        if is_wireless(interface):
            problem = f"{name} is connected by Wi-Fi ({interface}), where a brief dropout looks like a node failure"
            yield problem, "Use Ethernet, or delete `fence`"


def _is_on_same_outlet(node: Node, other: Node) -> bool:
    if node.power is None or other.power is None:
        return False
    return (node.power.device, node.power.outlet) == (other.power.device, other.power.outlet)


def complete_inventory(root: Table, inventory: Inventory) -> Inventory:
    nodes = {node.name: node for node in inventory.nodes}
    addresses = apply_fence_keys(inventory.configuration.addresses, root.named_sections("addresses", "web"), nodes)
    return replace(inventory, configuration=replace(inventory.configuration, addresses=addresses))


PART = Section(keys={"addresses.*": ("fence",)}, complete=complete_inventory)
