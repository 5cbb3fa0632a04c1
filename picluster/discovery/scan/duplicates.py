"""Contradictions among the machines that were found: two with one name, address or serial number, or a card in another board
than the inventory has. The usual cause is a copied card.

avahi never lets two machines have one name: the second renames itself to `pi1-2.local` (RFC 6762 section 9). That name
reveals a copied card before anybody logs in on the wrong machine.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence

from picluster.core.model.inventory import Inventory
from picluster.discovery.scan.hosts import DEFAULT_NAMES
from picluster.discovery.scan.matching import DiscoveredMachine, Sign

RENAMED = re.compile(r"(.+)-([2-9]|[1-9][0-9])")


def describe_contradictions(machines: Sequence[DiscoveredMachine], inventory: Inventory | None) -> tuple[str, ...]:
    """Return a sentence for each contradiction: machines that share a serial number, node, address or name, and cards in the
    wrong board."""
    sentences = [
        *_describe_shared_serials(machines),
        *_describe_shared_nodes(machines),
        *_describe_shared_addresses(machines),
        *_describe_shared_names(machines, inventory),
    ]
    if inventory is not None:
        sentences += _describe_wrong_boards(machines, inventory)
    return tuple(dict.fromkeys(sentences))


def _describe_shared_serials(machines: Sequence[DiscoveredMachine]) -> Iterator[str]:
    for serial, group in _group_duplicates(machines, lambda machine: (machine.host.serial,)):
        names = _format_machines(group)
        yield f"{names} announce the same serial number, {serial}, so a card was cloned after its first boot"


def _describe_shared_nodes(machines: Sequence[DiscoveredMachine]) -> Iterator[str]:
    """Yield a warning for each node of the inventory that several machines match by more than their name."""
    firm_matches = [machine for machine in machines if machine.match is not None and machine.match.sign is not Sign.NAME]
    for node, group in _group_duplicates(firm_matches, lambda machine: (machine.node,)):
        signs = " and ".join(dict.fromkeys(machine.match.sign.value for machine in group if machine.match is not None))
        yield f"{_format_machines(group)} both match {node} by {signs}: unplug the wrong one"


def _describe_shared_addresses(machines: Sequence[DiscoveredMachine]) -> Iterator[str]:
    for address, group in _group_duplicates(machines, lambda machine: machine.host.addresses):
        names = " and ".join(machine.display_name for machine in group)
        yield f"{names} announce the same address, {address}: either two machines use it, or one machine has two names"


def _describe_shared_names(machines: Sequence[DiscoveredMachine], inventory: Inventory | None) -> Iterator[str]:
    """Yield a warning for boards with the same host name, and for names that avahi changed because another machine had
    them."""
    for name, group in _group_duplicates(machines, lambda machine: (machine.host.name,)):
        serials = " and ".join(machine.host.serial for machine in group)
        yield f"two boards are called {name}, with the serial numbers {serials}"
    nodes = inventory.node_names if inventory is not None else ()
    names = {machine.host.name for machine in machines}
    for machine in machines:
        renamed = RENAMED.fullmatch(machine.host.name)
        if renamed is None or machine.host.name in nodes or machine.host.name in DEFAULT_NAMES:
            continue
        if renamed[1] in names or renamed[1] in nodes:
            host = machine.host
            yield f"{host.name} ({host.address}) was renamed by avahi: another machine is called {renamed[1]}"


def _describe_wrong_boards(machines: Sequence[DiscoveredMachine], inventory: Inventory) -> Iterator[str]:
    """Yield a warning for each node that runs on a board whose serial number contradicts the inventory."""
    for machine in machines:
        node = inventory.node(machine.node)
        serial = machine.host.serial
        board = f"{machine.display_name} ({machine.host.address})"
        if node is None or machine.match is None or not serial or node.serial == serial:
            continue
        owner = next((other.name for other in inventory.nodes if other.serial == serial), "")
        if owner:
            yield f"{board}: the card of {node.name} is in the board of {owner} (serial number {serial})"
        elif node.serial is not None:
            yield (
                f"{board} matches {node.name} by {machine.match.sign.value}, but its serial number is {serial}; the "
                f"inventory has {node.serial} for {node.name}, so its agent will not start there. If the board is new: "
                f"picluster node replace {node.name}"
            )


def _group_duplicates(
    machines: Sequence[DiscoveredMachine], keys_of: Callable[[DiscoveredMachine], Sequence[str]]
) -> Iterator[tuple[str, list[DiscoveredMachine]]]:
    """Return each non-empty key that several machines share, with those machines. `keys_of` returns the values of one
    machine that should be unique."""
    groups: dict[str, list[DiscoveredMachine]] = defaultdict(list)
    for machine in machines:
        for key in filter(None, keys_of(machine)):
            groups[key].append(machine)
    return ((key, group) for key, group in groups.items() if len(group) > 1)


def _format_machines(machines: Sequence[DiscoveredMachine]) -> str:
    """Return the machines as a text such as `pi1 (192.168.1.21) and pi1-2 (192.168.1.22)`."""
    return " and ".join(f"{machine.display_name} ({machine.host.address or 'no address'})" for machine in machines)
