"""`picluster backup --repair`: leads the nodes through the steps of `picluster.backup.damage`."""

from __future__ import annotations

import argparse
import json
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from picluster.backup.commands.backup import place_option, places_here
from picluster.backup.commands.chosen_version import told_version
from picluster.backup.versions import Version
from picluster.core.console.dialogue import confirmed, show_lines, tell
from picluster.core.model.serialization import plain, rebuilt
from picluster.errors import BackupError

if TYPE_CHECKING:  # nodes have no SSH library
    from picluster.backup.commands.over_ssh import Cluster

__all__ = ["repair"]

Answer = Mapping[str, Any]


def repair(arguments: argparse.Namespace) -> int:
    if arguments.step:
        print(json.dumps(step_here(arguments, arguments.step)), flush=True)
        return 0
    if arguments.here:
        return _lead(arguments, lambda step: [step_here(arguments, step)])
    from picluster.backup.commands.over_ssh import cluster  # noqa: PLC0415  SSH is loaded where it is wanted

    with cluster(arguments, ()) as there:
        return _lead(arguments, partial(step_there, there, arguments))


def _lead(arguments: argparse.Namespace, take: Callable[[str], list[Answer]]) -> int:
    tell("reading all of the repository")
    take("remove")
    tell("storing the present data again")
    failures = [failure for answer in take("store") for failure in answer["failures"]]
    lost = {words["id"]: rebuilt(Version, words) for answer in take("judge") for words in answer["lost"]}
    names = [f"{version.service} of {told_version(version)}" for version in lost.values()]
    question = (
        f"Parts of these versions are lost: {'; '.join(names)}. "
        "Until they are deleted the repository counts as damaged, and keeps all old versions. Delete them?"
    )
    is_sound = not lost or confirmed(question, arguments)
    if lost and is_sound:
        take("forget")
        is_sound = not any(answer["lost"] for answer in take("judge"))
    lines = [
        *(f"✗ {failure}" for failure in failures),
        *(f"! {'deleted' if is_sound else 'damaged'}: {name}" for name in names),
    ]
    lines.append("✓ the repository is sound" if is_sound else "✗ the repository still has damaged versions")
    words = {"well": is_sound, "lost": plain(tuple(lost.values())), "failures": failures}
    show_lines(*([json.dumps(words)] if arguments.json else lines))
    return 0 if is_sound and not failures else 1


def step_there(there: Cluster, arguments: argparse.Namespace, step: str) -> list[Answer]:
    """One node reads a repository that all share. Raises BackupError."""
    backup = there.inventory.backup
    is_shared = backup is not None and not any(place.startswith("/") for place in backup.places)
    words = ["backup", "--repair", f"--step={step}", *place_option(arguments)]
    found: list[Answer] = []
    failures: dict[str, str] = {}
    for node in there.nodes:
        answers, failed = there.run(words, [node])
        found += answers.values()
        failures |= failed
        if found and is_shared and step in ("remove", "forget"):
            break
    told = [f"{node}: {failure}" for node, failure in failures.items()]
    if not found or (failures and not is_shared):
        raise BackupError("; ".join(told))
    return [*found, {"failures": told, "lost": []}]


def step_here(arguments: argparse.Namespace, step: str) -> Answer:
    """Raises BackupError."""
    failures: list[str] = []
    lost: list[Version] = []
    for node in places_here(arguments):
        if step == "remove":
            node.damage.remove_damaged_files()
        elif step == "store":
            results = [node.job.back_up(service, everything=True) for service in node.services()]
            failures += [f"{result.service}: {result.failure}" for result in results if result.failure]
        elif step == "judge":
            lost += node.damage.lost_versions()
        elif step == "forget":
            node.damage.forget([version for version in node.job.all_versions() if version.damaged])
    return {"failures": failures, "lost": plain(tuple(lost))}
