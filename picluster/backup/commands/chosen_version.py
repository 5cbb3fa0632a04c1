"""Which version of a service, and on which node: for the verbs that restore one."""

from __future__ import annotations

import argparse
import re
import time
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any

from picluster.backup.commands.backup import add_here
from picluster.backup.versions import Version, chosen, ordered
from picluster.core.console.time_arguments import FORMS, moment
from picluster.core.model.serialization import rebuilt
from picluster.core.texts.amounts import duration
from picluster.errors import BackupError
from picluster.inventory.commands.inventory_option import add_inventory_option

if TYPE_CHECKING:  # nodes have no SSH library
    from picluster.backup.commands.over_ssh import Cluster

__all__ = ["add_choice", "found_version", "told_version", "version_there"]

WHOLE_DAY = re.compile(r"today|yesterday|\d{4}-\d\d-\d\d")


def add_choice(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("service", metavar="SERVICE", help="its name in the inventory")
    add_inventory_option(parser)
    help_text = f"the version of that time, or of the end of that day: {FORMS} (default: the newest)"
    parser.add_argument("--at", type=until, metavar="TIME", help=help_text)
    parser.add_argument("--node", metavar="NODE", help="which node's data, if the service has data on each node")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    add_here(parser)


def until(word: str) -> float:
    """The end of a day, or a time; in seconds since 1970. Raises ArgumentTypeError, which argparse reports."""
    found = moment(word)
    return (found + timedelta(days=1) if WHOLE_DAY.fullmatch(word.strip().lower()) else found).timestamp()


def found_version(versions: Iterable[Version], arguments: argparse.Namespace) -> Version:
    """Raises BackupError."""
    return chosen(versions, arguments.service, arguments.at)


def version_there(there: Cluster, arguments: argparse.Namespace) -> tuple[str, Version]:
    """The node that has the service's data now, and the version. Raises BackupError."""
    answers, failures = there.run(["backup", arguments.service, "--list"])
    nodes = [name for name, answer in answers.items() if arguments.service in answer["here"]]
    if arguments.node in nodes or (not arguments.node and len(nodes) == 1):
        name = arguments.node or nodes[0]
        return name, found_version(_versions(answers[name]), arguments)
    if nodes:
        raise BackupError(f"{arguments.service} has data of its own on {', '.join(nodes)}. Choose one: --node {nodes[0]}")
    why = "; ".join(f"{node}: {failure}" for node, failure in failures.items()) or "its address is on no node that has it"
    raise BackupError(f"no node has the data of {arguments.service} in use: {why}. See picluster services")


def told_version(version: Version) -> str:
    """`2026-12-19 03:31 (1 d ago)`."""
    made = datetime.fromtimestamp(version.time_s).astimezone()
    age = "by a wrong clock" if version.wrong_date else f"{duration(max(0.0, time.time() - version.time_s))} ago"
    return f"{made:%Y-%m-%d %H:%M} ({age})"


def _versions(answer: Mapping[str, Any]) -> list[Version]:
    return list(ordered((rebuilt(Version, version) for version in answer["versions"]), time.time()))
