"""Asks users before `up` erases a disk for volumes. They confirm it with the disk's serial number, typed or given with
`--erase`; `--yes` is not enough. Each confirmation is for one node, since USB adapters of one model often share a number."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from picluster.core.console.dialogue import show_message, typed
from picluster.core.model.inventory import Inventory
from picluster.errors import AccessError, PiclusterError
from picluster.provision.facts import DiskFact, Facts
from picluster.provision.node_context import services_of
from picluster.volumes.install.disk_formatting import NodeDisk, serials, unconfirmed


class Erasure:
    """The disks that a run may erase."""

    def __init__(self, path: Path, erase: Sequence[str] | None, *, yes: bool) -> None:
        """`path` is that of the inventory. `erase` has the values of `--erase`, or is None if the run erases no disk."""
        self._path = path
        self._erase = erase
        self._yes = yes
        self._answers: dict[NodeDisk, bool] = {}

    def agreed(self, inventory: Inventory) -> frozenset[NodeDisk]:
        """Raises PiclusterError where `--erase` may mean several disks."""
        named = (disk for word in self._erase or () for disk in _named(word, inventory))
        return frozenset((*named, *(disk for disk, yes in self._answers.items() if yes)))

    def ask(self, inventory: Inventory, facts: Mapping[str, Facts]) -> bool:
        """Ask for each disk once; whether there is one more that may be erased. Raises PiclusterError with `--yes`, and
        without a terminal."""
        if self._erase is None:
            return False
        before = self.agreed(inventory)
        for node, disk in _waiting(inventory, facts, before):
            if (node, disk.serial) not in self._answers:
                self._answers[node, disk.serial] = self._confirmed(node, disk)
        return self.agreed(inventory) != before

    def _confirmed(self, node: str, disk: DiskFact) -> bool:
        what = f"The disk {disk.serial} of {node} ({disk.about}) has {disk.content}."
        command = f"{what} To erase that: picluster up {self._path} --erase {node}={disk.serial}"
        if self._yes:
            raise PiclusterError(command)
        try:
            answer = typed(f"{what} To erase that, type the disk's serial number: ", secret=False)
        except AccessError as error:
            raise PiclusterError(command) from error
        if answer != disk.serial:
            show_message(f"{disk.serial} of {node} stays as it is")
        return answer == disk.serial


def _named(word: str, inventory: Inventory) -> list[NodeDisk]:
    """The disk that a value of `--erase` means; none where no volume needs it. The inventory decides, and not the nodes that
    happen to answer."""
    name, _, serial = word.rpartition("=")
    nodes = [node.name for node in inventory.nodes if serial in serials(services_of(inventory, node), node.name)]
    if not name and len(nodes) > 1:
        problem = f"the disks of {' and '.join(nodes)} have the same serial number"
        raise PiclusterError(f"--erase {serial} is ambiguous, since {problem}. Name the node: --erase {nodes[0]}={serial}")
    return [(node, serial) for node in nodes if name in ("", node)]


def _waiting(
    inventory: Inventory, facts: Mapping[str, Facts], agreed: frozenset[NodeDisk]
) -> Iterator[tuple[str, DiskFact]]:
    for name, known in facts.items():
        node = inventory.node(name)
        if node is not None:
            for disk in unconfirmed(services_of(inventory, node), name, known, agreed):
                yield name, disk
