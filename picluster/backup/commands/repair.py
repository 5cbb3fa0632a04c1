"""`picluster backup --repair`: leads the nodes through the steps of `picluster.backup.damage`."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.backup.commands.chosen_places import places_here
from picluster.backup.commands.chosen_version import describe_version
from picluster.backup.requests import RepairReport, TakeRepairStep
from picluster.backup.versions import Version
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.model.serialization import plain
from picluster.errors import BackupError

if TYPE_CHECKING:  # nodes have no SSH library
    from picluster.backup.commands.over_ssh import Cluster


def repair(inventory_path: Path | None, only_step: str | None, *, here: bool, also: bool, yes: bool, as_json: bool) -> int:
    if only_step:
        print(json.dumps(plain(step_here(only_step, also=also))), flush=True)
        return 0
    if here:
        return _lead(lambda step: [step_here(step, also=also)], yes=yes, as_json=as_json)
    from picluster.backup.commands.over_ssh import cluster  # noqa: PLC0415  SSH is loaded where it is wanted

    with cluster(inventory_path, ()) as data_nodes:
        return _lead(partial(step_there, data_nodes, also=also), yes=yes, as_json=as_json)


def _lead(take: Callable[[str], list[RepairReport]], *, yes: bool, as_json: bool) -> int:
    failures: dict[str, None] = {}

    def step(name: str) -> dict[str, Version]:
        answers = take(name)
        failures.update(dict.fromkeys(failure for answer in answers for failure in answer.failures))
        return {version.id: version for answer in answers for version in answer.lost}

    show_message("reading all of the repository")
    step("remove")
    is_read = not failures
    show_message("storing the present data again")
    step("store")
    lost = step("judge") if is_read else {}  # only then does a sound structure prove sound data
    names = [f"{version.service} of {describe_version(version)}" for version in lost.values()]
    question = (
        f"Parts of these versions are lost: {'; '.join(names)}. "
        "Until they are deleted the repository counts as damaged, and keeps all old versions. Delete them?"
    )
    left = lost
    if lost and failures:
        show_message("no version is deleted, since data that was not stored again might mend it")
    elif lost and confirm(question, yes=yes):
        step("forget")
        left = step("judge")
    lines = [*(f"✗ {failure}" for failure in failures), *(f"! {'damaged' if left else 'deleted'}: {name}" for name in names)]
    well = not left and not failures
    lines.append("✓ the repository is sound" if well else "✗ the repair is not finished")
    words = {"well": well, "lost": plain(tuple(lost.values())), "failures": list(failures)}
    show_lines(*([json.dumps(words)] if as_json else lines))
    return 0 if well else 1


def step_there(data_nodes: Cluster, step: str, *, also: bool) -> list[RepairReport]:
    """One node reads a repository that all share. Raises BackupError."""
    backup = data_nodes.inventory.backup
    is_shared = backup is not None and not any(place.startswith("/") for place in backup.places)
    found: list[RepairReport] = []
    failures: dict[str, str] = {}
    for node in data_nodes.nodes:
        answers, failed = data_nodes.ask(TakeRepairStep(step, also), [node])
        found += answers.values()
        failures |= failed
        if found and is_shared and step in ("remove", "forget"):
            return found
    told = [f"{node}: {failure}" for node, failure in failures.items()]
    if not found:
        raise BackupError("; ".join(told))
    return [*found, RepairReport(tuple(told), ())]


def step_here(step: str, *, also: bool) -> RepairReport:
    """A failure at one place is a result too."""
    failures: list[str] = []
    lost: list[Version] = []
    for node in places_here(also=also):
        try:
            if step == "remove":
                node.damage.remove_damaged_files()
            elif step == "store":
                failures += filter(None, (node.job.back_up(service, everything=True).failure for service in node.services()))
            elif step == "judge":
                lost += node.damage.lost_versions()
            elif step == "forget":
                node.damage.forget([version for version in node.job.all_versions() if version.damaged])
        except BackupError as error:
            failures.append(str(error))
    return RepairReport(tuple(failures), tuple(lost))
