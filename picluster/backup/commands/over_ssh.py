"""Sends `picluster.backup.requests` to the nodes that have data, and collects the answers."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TypeVar

from picluster.backup.commands.chosen_services import filter_backed_up_names, resolve_backup_services
from picluster.backup.places import list_backed_up_services
from picluster.backup.requests import BackupListing, BackupRequest, ListBackups
from picluster.core.console.dialogue import show_activity, show_message
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import BackupError
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import Session, open_session
from picluster.provision.nodes.calls import send_each, send_quietly
from picluster.provision.nodes.progress import Progress, ProgressKind

Value = TypeVar("Value")
Listings = Mapping[str, BackupListing]
"""The backup listing of each node, by the node's name."""
REFUSAL_PREFIX = re.compile(r"^picluster (restore|rehearse): ")
"""How these commands begin an error message on a node."""
BACKUP_PREFIX = "picluster backup: "


class NodeOutputPrinter(QuietWatcher):
    """Prints the output of the nodes while they work.

    A refusal is held back unless more output follows, since the last line becomes the error that the caller reports.
    """

    def __init__(self, nodes: Sequence[Node]) -> None:
        super().__init__(nodes)
        self._held_refusals: dict[str, str] = {}

    def handle_progress(self, progress: Progress) -> None:
        """Take note of a node's progress, and print it after the node's name if it is a line of output."""
        super().handle_progress(progress)
        refusal = self._held_refusals.pop(progress.node, "")
        if progress.kind is not ProgressKind.OUTPUT:
            return
        if refusal:
            show_message(f"{progress.node}: {refusal}")
        if REFUSAL_PREFIX.match(progress.text):
            self._held_refusals[progress.node] = progress.text
        else:
            show_activity(f"{progress.node}: {progress.text}")


class DataNodes:
    """The nodes that have data of services, with the SSH connections to them."""

    def __init__(self, opened_session: Session, nodes: Sequence[Node], *, only_looks: bool = False) -> None:
        """Use an open session to reach these nodes.

        `only_looks` means that the command changes nothing. Other commands ask for sudo's password at once, before they stop
        a service.
        """
        self.only_looks = only_looks
        self.nodes = tuple(nodes)
        self.inventory = opened_session.inventory
        self.pool = opened_session.pool

    def select_nodes(self, names: Collection[str]) -> list[Node]:
        """Return those of the data nodes that have one of these names."""
        return [node for node in self.nodes if node.name in names]

    def ask(
        self, request: BackupRequest[Value], nodes: Sequence[Node], *, in_turn: bool = False
    ) -> tuple[dict[str, Value], dict[str, str]]:
        """Send a request to these nodes. Return the answers by node, and the error of each node that gave none.

        With `in_turn` one node is asked after the other, for work that two nodes must not do at once.
        """
        groups = [[node] for node in nodes] if in_turn else [nodes]
        outcomes = [outcome for group in groups for outcome in send_each(self.pool, group, request).values()]
        answers = {outcome.node: outcome.value for outcome in outcomes if outcome.value is not None}
        return answers, {outcome.node: str(outcome.failure) for outcome in outcomes if not outcome.ok}

    def ask_node(self, request: BackupRequest[Value], name: str) -> Value:
        """Send a request to one node and return its answer. Raises BackupError if there is none."""
        answers, failures = self.ask(request, self.select_nodes([name]))
        if name not in answers:
            reason = REFUSAL_PREFIX.sub("", failures.get(name, "none of its data is backed up"))
            raise BackupError(f"{name}: {reason}")
        return answers[name]


@contextmanager
def connect_to_data_nodes(
    inventory_path: Path | None, services: Sequence[str], *, former: bool = False, only_looks: bool = False
) -> Iterator[DataNodes]:
    """Read the inventory, and yield an SSH session with the nodes that may have the data of these services.

    Raises BackupError if the services are not backed up. With `former`, they may have left the inventory. `only_looks` says
    that the command changes nothing, so that listings avoid asking for sudo's password.
    """
    path, inventory = open_inventory(inventory_path)
    service_names = () if former and len(filter_backed_up_names(inventory, services)) < len(services) else services
    with open_data_nodes(path, inventory, service_names, only_looks=only_looks) as data_nodes:
        yield data_nodes


@contextmanager
def open_data_nodes(
    path: Path, inventory: Inventory, services: Sequence[str] = (), *, only_looks: bool = False
) -> Iterator[DataNodes]:
    """Yield an SSH session with the nodes that may have the data of these services, for an inventory that is already read.

    Raises BackupError if the services are not backed up. `only_looks` says that the command changes nothing, so that
    listings avoid asking for sudo's password.
    """
    nodes = find_data_nodes(inventory, services)
    with open_session(path, inventory, NodeOutputPrinter(nodes)) as opened_session:
        yield DataNodes(opened_session, nodes, only_looks=only_looks)


def relist_backups(path: Path, inventory: Inventory, names: Sequence[str]) -> None:
    """Have the named nodes list the repository, which corrects their records of backups.

    A node with a new card knows of no backup, and the others may know of some that are gone. Nothing happens if the
    repository is on a node that is not named. A fault of the repository is printed once; other failures are ignored.
    """
    with suppress(BackupError), open_data_nodes(path, inventory) as data_nodes:  # if there are none
        if inventory.backup and inventory.backup.node in ("", *names) and data_nodes.select_nodes(names):
            outcomes = send_quietly(data_nodes.pool, data_nodes.select_nodes(names), ListBackups()).values()
            for failure in dict.fromkeys(str(outcome.failure) for outcome in outcomes if not outcome.ok):
                if failure.startswith(BACKUP_PREFIX):
                    show_message(f"! {failure.removeprefix(BACKUP_PREFIX)}")


def find_data_nodes(inventory: Inventory, services: Sequence[str]) -> list[Node]:
    """Return the nodes that may have the data of these services. Raises BackupError if nothing is backed up."""
    if inventory.backup is None:
        raise BackupError(
            'backups are turned off. Set to = "pi3" in the section [backup] of the inventory, then run picluster up'
        )
    service_names = {service.name for service in resolve_backup_services(inventory, services)}
    nodes = [
        node
        for node in inventory.nodes
        if any(service.name in service_names for service in list_backed_up_services(inventory, node.name))
    ]
    if not nodes:
        fix = "docs/guides/volumes.md shows how to add one; earlier backups will then be listed again"
        raise BackupError(f"no service has volumes, so there is nothing to back up. {fix}")
    return nodes
