"""Which version of a service, and on which node: for the verbs that restore one."""

from __future__ import annotations

import argparse
import json
import re
import time
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any

from picluster.backup.commands.chosen_places import add_here, listed
from picluster.backup.versions import Version, chosen, ordered
from picluster.core.console.time_arguments import FORMS, moment
from picluster.core.model.serialization import rebuilt
from picluster.core.texts.amounts import duration
from picluster.errors import BackupError
from picluster.inventory.commands.inventory_option import add_inventory_option

if TYPE_CHECKING:  # nodes have no SSH library
    from picluster.backup.commands.over_ssh import Answers, Cluster


WHOLE_DAY = re.compile(r"today|yesterday|\d{4}-\d\d-\d\d")
WHOLE_MINUTE = re.compile(r"(\d{4}-\d\d-\d\d[ t])?\d?\d:\d\d")


def add_choice(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("service", metavar="SERVICE", help="its name in the inventory")
    add_inventory_option(parser)
    help_text = f"the version of that time, or of the end of that day: {FORMS} (default: the newest)"
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--at", type=until, metavar="TIME", help=help_text)
    which.add_argument("--id", default="", help="the version with this ID in backup --list")
    parser.add_argument("--node", metavar="NODE", help="which node's data, if the service has data on each node")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    add_here(parser)


def until(word: str) -> float:
    """The end of a day or of a minute, as versions are listed, or a time; in seconds since 1970. Raises ArgumentTypeError,
    which argparse reports."""
    found, word = moment(word), word.strip().lower()
    if WHOLE_MINUTE.fullmatch(word):
        return found.timestamp() + 59.99
    return (found + timedelta(days=1) if WHOLE_DAY.fullmatch(word) else found).timestamp()


def naming(version: Version, answer: Mapping[str, Any]) -> list[str]:
    """The words that name it to the node which has listed it. One with 0.4.0 takes only a time, to the millisecond."""
    if answer.get("knows_ids"):
        return ["--id", version.id]
    return ["--at", datetime.fromtimestamp(version.time_s + 1.5e-3).astimezone().isoformat(timespec="milliseconds")]


def found_version(
    versions: Sequence[Version], arguments: argparse.Namespace, former: Iterable[str] = (), *, replaces: bool = False
) -> Version:
    """`former` are other names with versions. One that `replaces` data is not chosen by default if it is in doubt. Raises
    BackupError."""
    name = getattr(arguments, "source", None) or arguments.service
    own = [version for version in versions if version.service == name]
    if not own and (others := sorted(former)):
        fix = f"For one of these, run picluster restore {arguments.service} --from {others[0]}"
        raise BackupError(f"there is no backup of {name} yet, only of {' and '.join(others)}. {fix}")
    version = chosen(own, name, arguments.at, arguments.id)
    if replaces and arguments.at is None and not arguments.id and version.doubts:
        fix = f"To restore it all the same, add --id {version.short_id}"
        if sound := [other for other in own if not other.marks]:
            fix = f"For the last unmarked one, of {describe_version(sound[-1])}, add --id {sound[-1].short_id}. {fix}"
        raise BackupError(f"the newest version of {name}, of {describe_version(version)}, may lack data. {fix}")
    return version


def version_there(
    cluster: Cluster, arguments: argparse.Namespace, *, replaces: bool = False, anywhere: bool = False
) -> tuple[str, Version, Answers]:
    """The node for the work, the version, and what the nodes have listed. That is the node which has the service's data
    now; failing that, one that could have it if the version `replaces` the data, or with `anywhere` one that has versions.
    Raises BackupError."""
    service, source = arguments.service, getattr(arguments, "source", None)
    answers, failures = listed(cluster, [service, *filter(None, [source])], arguments)
    here = [name for name, answer in answers.items() if service in answer["here"]]
    able = [name for name, answer in answers.items() if service in answer.get("able", answer["here"])]
    nodes = here
    if replaces and not set(here) & set(able):
        nodes = able[:1] or here
    elif anywhere and not here:
        having = [
            name for name, answer in answers.items() if any(v["service"] == (source or service) for v in answer["versions"])
        ]
        is_shared = len({json.dumps(answers[name]["versions"]) for name in having}) == 1
        nodes = having[:1] if is_shared and arguments.node not in having else having
    if arguments.node in nodes or (not arguments.node and len(nodes) == 1):
        name = arguments.node or nodes[0]
        versions = versions_in(answers[name], source or service)
        return name, found_version(versions, arguments, answers[name].get("former", ()), replaces=replaces), answers
    if nodes:
        raise BackupError(f"{service} has data of its own on {', '.join(nodes)}. Choose one: --node {nodes[0]}")
    why = "; ".join(f"{node}: {failure}" for node, failure in failures.items()) or "its address is on no node that has it"
    raise BackupError(f"no node has the data of {service} in use: {why}. See picluster services")


def describe_version(version: Version) -> str:
    """`2026-12-19 03:31 (1 d ago, before a restore)`."""
    made = datetime.fromtimestamp(version.time_s).astimezone()
    age = "by a wrong clock" if version.wrong_date else f"{duration(max(0.0, time.time() - version.time_s))} ago"
    return f"{made:%Y-%m-%d %H:%M} ({', '.join([age, *version.marks])})"


def versions_in(answer: Mapping[str, Any], service: str) -> list[Version]:
    own = (rebuilt(Version, version) for version in answer["versions"] if version["service"] == service)
    return list(ordered(own, time.time()))
