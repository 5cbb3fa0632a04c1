"""Chooses which of the two backup repositories a command uses, and asks the nodes what is stored there."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from picluster.backup.commands.chosen_services import resolve_backup_services
from picluster.backup.requests import ListBackups
from picluster.core.console.options import Options, flag
from picluster.errors import BackupError

if TYPE_CHECKING:  # the controller needs none of it
    from picluster.backup.commands.on_node import NodeBackups
    from picluster.backup.commands.over_ssh import DataNodes, Listings


class PlaceOptions(Options):
    """The options that choose the repository, and whether the command works on this node alone."""

    also: bool = flag("--also", help="use only the second repository (backup.also in the inventory)")
    here: bool = flag("--here", help="run on this node only, without SSH; requires root")


def open_chosen_repositories(*, also: bool) -> list[NodeBackups]:
    """Return this node's backup tools for each repository of the inventory, or with `also` for the second one only."""
    from picluster.backup.commands.on_node import open_node_backups  # noqa: PLC0415  the controller needs none of it

    node = open_node_backups(also=also)
    return [node, open_node_backups(also=True)] if node.backup.also and not also else [node]


def request_listings(cluster: DataNodes, names: Sequence[str], *, also: bool) -> tuple[Listings, dict[str, str]]:
    """Ask the nodes to list the backups of these services. Return the listings by node, and the errors of the other nodes.

    Raises BackupError if no node answers, or if one of the names is neither in the inventory nor in the repository. With
    `also`, the second repository is listed instead of the first.
    """
    answers, failures = cluster.ask(ListBackups(names, also, avoids_password=cluster.only_looks), cluster.nodes)
    if not answers:
        backup = cluster.inventory.backup
        reasons = "; ".join(f"{node}: {failure}" for node, failure in failures.items())
        hint = f". For the versions at {backup.also}, add --also" if backup and backup.also and not also else ""
        raise BackupError(reasons + hint)
    former_names = {name for answer in answers.values() for name in answer.former}
    resolve_backup_services(cluster.inventory, [name for name in names if name not in former_names])
    return answers, failures
