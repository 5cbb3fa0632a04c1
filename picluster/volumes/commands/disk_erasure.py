"""Asks users before `up` erases a disk for volumes. They confirm it with the disk's serial number, typed or given with
`--erase`; `--yes` is not enough. Each confirmation is for one node, since USB adapters of one model often share a number."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from picluster.core.console.dialogue import ask_at_terminal, show_message
from picluster.core.model.inventory import Inventory
from picluster.errors import AccessError, PiclusterError
from picluster.provision.facts import DiskFact, Facts
from picluster.provision.node_context import list_planned_services
from picluster.volumes.install.disk_formatting import NodeDisk, list_disk_serials, list_unconfirmed_disks


class DiskErasureConsent:
    """The user's confirmations of the disks that one run may erase."""

    def __init__(self, inventory_path: Path, erase: Sequence[str] | None, *, yes: bool) -> None:
        """Store the options of the run. `erase` has the values of `--erase`, or is None if the run erases no disk."""
        self._inventory_path = inventory_path
        self._erase_arguments = erase
        self._yes = yes
        self._answers: dict[NodeDisk, bool] = {}

    def list_confirmed_disks(self, inventory: Inventory) -> frozenset[NodeDisk]:
        """Return the disks that may be erased: those named by `--erase`, and those confirmed at the prompt. Raises
        PiclusterError if a value of `--erase` may mean several disks."""
        named_disks = (
            disk for argument in self._erase_arguments or () for disk in _resolve_erase_argument(argument, inventory)
        )
        return frozenset((*named_disks, *(disk for disk, is_confirmed in self._answers.items() if is_confirmed)))

    def ask(self, inventory: Inventory, facts: Mapping[str, Facts]) -> bool:
        """Ask the user once about each disk that has to be erased, and return whether another disk was confirmed.

        The user confirms by typing the serial number. Nothing is asked if the values of `--erase` were given as None. Raises
        PiclusterError if a question is needed with `--yes` or without a terminal. `facts` has the state of each node, by
        name, with its disks. Every answer is remembered for later calls, also a refusal.
        """
        if self._erase_arguments is None:
            return False
        confirmed_before = self.list_confirmed_disks(inventory)
        for node, disk in _find_unconfirmed_disks(inventory, facts, confirmed_before):
            if (node, disk.serial) not in self._answers:
                self._answers[node, disk.serial] = self._prompt_for_serial(node, disk)
        return self.list_confirmed_disks(inventory) != confirmed_before

    def _prompt_for_serial(self, node: str, disk: DiskFact) -> bool:
        """Ask the user to type the disk's serial number, and return whether it matches. Raises PiclusterError with `--yes`,
        and without a terminal."""
        description = (
            f"The disk {disk.serial} of {node} ({disk.about}) contains {disk.content}. picluster has no backup of that."
        )
        instruction = f"{description} To erase it: picluster up {self._inventory_path} --erase {node}={disk.serial}"
        if self._yes:
            raise PiclusterError(instruction)
        try:
            answer = ask_at_terminal(f"{description} To erase it, type the disk's serial number: ", secret=False)
        except AccessError as error:
            raise PiclusterError(instruction) from error
        if answer != disk.serial:
            show_message(f"{disk.serial} of {node} is unchanged")
        return answer == disk.serial


def _resolve_erase_argument(argument: str, inventory: Inventory) -> list[NodeDisk]:
    """Return the disk that a value of `--erase` means, or an empty list if no volume needs that disk.

    The inventory decides, and not the nodes that happen to answer. Raises PiclusterError if the value is ambiguous.
    `argument` is `SERIAL` or `NODE=SERIAL`.
    """
    node_name, _, serial = argument.rpartition("=")
    nodes = [
        node.name
        for node in inventory.nodes
        if serial in list_disk_serials(list_planned_services(inventory, node), node.name)
    ]
    if not node_name and len(nodes) > 1:
        problem = f"the disks of {' and '.join(nodes)} have the same serial number"
        raise PiclusterError(f"--erase {serial} is ambiguous because {problem}. Add the node: --erase {nodes[0]}={serial}")
    return [(node, serial) for node in nodes if node_name in ("", node)]


def _find_unconfirmed_disks(
    inventory: Inventory, facts: Mapping[str, Facts], confirmed_disks: frozenset[NodeDisk]
) -> Iterator[tuple[str, DiskFact]]:
    """Yield the node name and the facts of each disk that cannot be formatted until the user agrees to erase it."""
    for name, node_facts in facts.items():
        node = inventory.node(name)
        if node is not None:
            for disk in list_unconfirmed_disks(list_planned_services(inventory, node), name, node_facts, confirmed_disks):
                yield name, disk
