"""Which of the two places of backups a verb means, and what the nodes list there."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from typing import TYPE_CHECKING

from picluster.backup.commands.chosen_services import known_services
from picluster.errors import BackupError

if TYPE_CHECKING:  # the controller needs none of it
    from picluster.backup.commands.on_node import Here
    from picluster.backup.commands.over_ssh import Answers, Cluster


def add_here(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--also", action="store_true", help="use only the second place, also of [backup]")
    parser.add_argument("--here", action="store_true", help="on a node, as root: work on this node alone")


def place_option(arguments: argparse.Namespace) -> list[str]:
    return ["--also"] if arguments.also else []


def places_here(arguments: argparse.Namespace) -> list[Here]:
    """This node with each place that is meant."""
    from picluster.backup.commands.on_node import here  # noqa: PLC0415  the controller needs none of it

    node = here(also=arguments.also)
    return [node, here(also=True)] if node.backup.also and not arguments.also else [node]


def listed(cluster: Cluster, names: Sequence[str], arguments: argparse.Namespace) -> tuple[Answers, dict[str, str]]:
    """What each node lists. Raises BackupError if none does, or if neither inventory nor repository has one of the names."""
    answers, failures = cluster.run(["backup", *names, "--list", *place_option(arguments)])
    if not answers:
        backup, why = cluster.inventory.backup, "; ".join(f"{node}: {failure}" for node, failure in failures.items())
        other = f". For the versions at {backup.also}, add --also" if backup and backup.also and not arguments.also else ""
        raise BackupError(why + other)
    former = {name for answer in answers.values() for name in answer.get("former", ())}
    known_services(cluster.inventory, [name for name in names if name not in former])
    return answers, failures
