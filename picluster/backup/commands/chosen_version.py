"""Chooses the repository that a command uses, and the version and the node for `restore` and `rehearse`."""

from __future__ import annotations

import re
import time
from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from picluster.backup.commands.chosen_services import resolve_backup_services
from picluster.backup.requests import BackupListing, ListBackups
from picluster.backup.versions import Version, find_version, order_versions
from picluster.core.console.options import Completion, JsonOption, Options, flag, option, word
from picluster.core.console.time_arguments import TIME_EXAMPLES, parse_past_time
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.texts.amounts import format_duration
from picluster.errors import BackupError
from picluster.inventory.apps import find_service_with_data
from picluster.inventory.commands.inventory_option import InventoryOption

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


if TYPE_CHECKING:  # nodes have no SSH library
    from picluster.backup.commands.over_ssh import DataNodes, Listings


WHOLE_DAY = re.compile(r"today|yesterday|\d{4}-\d\d-\d\d")
WHOLE_MINUTE = re.compile(r"(\d{4}-\d\d-\d\d[ t])?\d?\d:\d\d")


def parse_latest_time(text: str) -> float:
    """Parse the argument of `--at` into the latest time that a version may have, in seconds since 1970.

    A day means the end of that day. A minute means the end of that minute, since versions are listed by the minute.
    """
    start = parse_past_time(text)
    text = text.strip().lower()
    if WHOLE_MINUTE.fullmatch(text):
        return start.timestamp() + 59.99
    return (start + timedelta(days=1) if WHOLE_DAY.fullmatch(text) else start).timestamp()


class VersionOptions(InventoryOption, JsonOption, PlaceOptions):
    """The options that choose a service and one of its backup versions."""

    service: str = word("SERVICE", completes=Completion.SERVICES, help="the app or service to restore")
    at_s: float | None = option(
        "--at",
        parse=parse_latest_time,
        metavar="TIME",
        exclusive="version",
        help=f"use the latest backup as of this time (dates are inclusive): {TIME_EXAMPLES} (default: the newest)",
    )
    id: str = option(
        "--id", default="", exclusive="version", help="use the version with this ID, as shown by picluster backup --list"
    )
    node: str | None = option(
        "--node",
        completes=Completion.NODES,
        help="use this node's data; needed if the service has separate data on each node",
    )


@frozen_dataclass
class VersionChoice:
    """Selects one version among the backups of a service: by its time, by its ID, or else the newest."""

    service: str
    at_s: float | None = None
    id: str = ""
    source: str | None = None
    """The name under which the version was made, if that is not the service's."""
    node: str | None = None
    also: bool = False
    """Whether the version is in the second repository."""

    def resolve_app(self, inventory: Inventory) -> VersionChoice:
        """Replace the name of an app by that of the service under which its data is backed up."""
        return replace(self, service=find_service_with_data(inventory, self.service))


def select_version(
    versions: Sequence[Version], choice: VersionChoice, former_names: Iterable[str] = (), *, replaces: bool = False
) -> Version:
    """Return the version that the user's choice selects. Raises BackupError if there is none.

    `former_names` are other names that have versions, which the error suggests. If the version `replaces` a service's data,
    one that may lack data is refused unless it was chosen by its time or ID.
    """
    name = choice.source or choice.service
    service_versions = [version for version in versions if version.service == name]
    if not service_versions and (other_names := sorted(former_names)):
        fix = f"To use one of those, run picluster restore {choice.service} --from {other_names[0]}"
        raise BackupError(f"there is no backup of {name} yet, only of {' and '.join(other_names)}. {fix}")
    version = find_version(service_versions, name, choice.at_s, choice.id)
    if replaces and choice.at_s is None and not choice.id and version.doubts:
        fix = f"To restore it anyway, add --id {version.short_id}"
        if unmarked_versions := [other for other in service_versions if not other.marks]:
            unmarked = unmarked_versions[-1]
            fix = f"For the last unmarked version, from {describe_version(unmarked)}, add --id {unmarked.short_id}. {fix}"
        raise BackupError(f"the newest version of {name}, from {describe_version(version)}, may be missing data. {fix}")
    return version


def choose_node_and_version(
    cluster: DataNodes, choice: VersionChoice, *, replaces: bool = False, anywhere: bool = False
) -> tuple[str, Version, Listings]:
    """Ask the nodes for their backups. Return the node that is to restore, the chosen version, and the listings by node.

    The node is the one that has the service's data now. Failing that, it is one that could have the data if the version
    `replaces` it, or with `anywhere` one that has versions. Raises BackupError.
    """
    service = choice.service
    source = choice.source
    answers, failures = request_listings(cluster, [service, *filter(None, [source])], also=choice.also)
    holders = [name for name, answer in answers.items() if service in answer.here]
    able_nodes = [name for name, answer in answers.items() if service in answer.able]
    nodes = holders
    if replaces and not set(holders) & set(able_nodes):
        nodes = able_nodes[:1] or holders
    elif anywhere and not holders:
        nodes_with_versions = [name for name, answer in answers.items() if list_service_versions(answer, source or service)]
        is_shared = len({answers[name].versions for name in nodes_with_versions}) == 1
        nodes = nodes_with_versions[:1] if is_shared and choice.node not in nodes_with_versions else nodes_with_versions
    if choice.node in nodes or (not choice.node and len(nodes) == 1):
        name = choice.node or nodes[0]
        versions = list_service_versions(answers[name], source or service)
        return name, select_version(versions, choice, answers[name].former, replaces=replaces), answers
    if nodes:
        raise BackupError(f"{service} has separate data on {', '.join(nodes)}. Choose one: --node {nodes[0]}")
    reason = (
        "; ".join(f"{node}: {failure}" for node, failure in failures.items())
        or "no node with that data holds the service's address"
    )
    raise BackupError(f"no node is using {service}'s data: {reason}. For details, run picluster services")


def describe_version(version: Version) -> str:
    """Return a version's date, age and marks, such as `2026-12-19 03:31 (1 d ago, before a restore)`."""
    created = datetime.fromtimestamp(version.time_s).astimezone()
    age = "clock was wrong" if version.wrong_date else f"{format_duration(max(0.0, time.time() - version.time_s))} ago"
    return f"{created:%Y-%m-%d %H:%M} ({', '.join([age, *version.marks])})"


def list_service_versions(listing: BackupListing, service: str) -> list[Version]:
    """Return the versions of one service in a node's listing, the oldest first."""
    return list(order_versions((version for version in listing.versions if version.service == service), time.time()))
