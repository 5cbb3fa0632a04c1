"""`picluster backup --repair`: leads the nodes through the steps of `picluster.backup.damage`."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from picluster.backup.commands.chosen_version import describe_version, open_chosen_repositories
from picluster.backup.requests import RepairReport, TakeRepairStep
from picluster.backup.versions import Version
from picluster.core.console.dialogue import confirm, show_lines, show_message, show_progress
from picluster.core.model.serialization import to_plain
from picluster.errors import BackupError
from picluster.volumes.commands.newest_backup import describe_newest_backup, describe_versions

if TYPE_CHECKING:  # nodes have no SSH library
    from picluster.backup.commands.over_ssh import DataNodes


def repair_repositories(
    inventory_path: Path | None, only_step: str | None, *, here: bool, also: bool, yes: bool, deletes: bool, as_json: bool
) -> int:
    """Repair the repositories, from the controller or with `here` from this node alone, and return the exit code.

    With `only_step`, which the controller passes to a node, take just that step here and print its report as JSON. With
    `also`, only the second repository is repaired. Versions that remain damaged are deleted with `deletes`, or after a
    question. With `yes` alone, they stay.
    """
    if only_step:
        print(json.dumps(to_plain(take_step_here(only_step, also=also))), flush=True)
        return 0
    if here:
        return _run_repair_steps(
            lambda step: [take_step_here(step, also=also)], _describe_newest_here, yes=yes, deletes=deletes, as_json=as_json
        )
    from picluster.backup.commands.over_ssh import connect_to_data_nodes  # noqa: PLC0415  SSH is loaded where it is wanted

    with connect_to_data_nodes(inventory_path, ()) as data_nodes:
        describe_newest = partial(describe_newest_backup, data_nodes.pool, data_nodes.inventory)
        return _run_repair_steps(
            partial(take_step_over_ssh, data_nodes, also=also), describe_newest, yes=yes, deletes=deletes, as_json=as_json
        )


def _describe_newest_here(name: str) -> str:
    versions: list[tuple[Any, str]] = []
    failures = []
    for node in open_chosen_repositories(also=False):
        try:
            versions += [(to_plain(version), node.job.place) for version in node.list_versions_by_name().get(name, ())]
        except BackupError as error:
            failures.append(str(error))
    return describe_versions(name, versions, failures, time.time())


def _run_repair_steps(
    take_step: Callable[[str], list[RepairReport]],
    describe_newest: Callable[[str], str],
    *,
    yes: bool,
    as_json: bool,
    deletes: bool = False,
) -> int:
    """Remove damaged files, store the present data again, and offer to delete the versions that remain damaged.

    `take_step` runs one named step on the nodes. Prints the outcome, and returns 0 if the repository is sound, else 1. With
    `deletes`, the versions are deleted without asking. None is deleted if an earlier step has failed.
    """
    failures: dict[str, None] = {}

    def run_step(name: str) -> dict[str, Version]:
        """Take one step, collect its failures, and return the versions that it reports as lost, by ID."""
        answers = take_step(name)
        failures.update(dict.fromkeys(failure for answer in answers for failure in answer.failures))
        return {version.id: version for answer in answers for version in answer.lost}

    show_progress("reading the whole repository")
    run_step("remove")
    was_fully_read = not failures
    show_progress("storing the current data again")
    run_step("store")
    lost_versions = run_step("judge") if was_fully_read else {}  # only then does a sound structure prove sound data
    descriptions = [f"{version.service} from {describe_version(version)}" for version in lost_versions.values()]
    newest = map(describe_newest, dict.fromkeys(version.service for version in lost_versions.values()))
    question = (
        f"Parts of these versions are lost: {'; '.join(descriptions)}. {' '.join(newest)} "
        "Until they are deleted, the repository is considered damaged and keeps all old versions. Delete them?"
    )
    still_damaged = lost_versions
    if lost_versions and failures:
        show_message("no versions were deleted: some backups failed, and a successful one might still repair them")
    elif lost_versions and yes and not deletes:
        show_message("no versions were deleted, since they still have readable files. To delete them, add --delete-damaged")
    elif lost_versions and confirm(question, yes=deletes):
        run_step("forget")
        still_damaged = run_step("judge")
    lines = [
        *(f"✗ {failure}" for failure in failures),
        *(f"! {'damaged' if still_damaged else 'deleted'}: {name}" for name in descriptions),
    ]
    is_sound = not still_damaged and not failures
    lines.append("✓ the repository is healthy" if is_sound else "✗ the repair is incomplete")
    json_report = {"well": is_sound, "lost": to_plain(tuple(lost_versions.values())), "failures": list(failures)}
    show_lines(*([json.dumps(json_report)] if as_json else lines), verbatim=as_json)
    return 0 if is_sound else 1


def take_step_over_ssh(data_nodes: DataNodes, step: str, *, also: bool) -> list[RepairReport]:
    """Have the nodes take one repair step in turn, and return their reports. Raises BackupError if none answers.

    If all nodes share the repository, one node is enough for the steps `remove` and `forget`. Otherwise a last report lists
    the nodes that failed. The step applies to every repository, or with `also` only to the second.
    """
    backup = data_nodes.inventory.backup
    is_shared = backup is not None and not any(place.startswith("/") for place in backup.places)
    reports: list[RepairReport] = []
    failures: dict[str, str] = {}
    for node in data_nodes.nodes:
        answers, node_failures = data_nodes.ask(TakeRepairStep(step, also), [node])
        reports += answers.values()
        failures |= node_failures
        if reports and is_shared and step in ("remove", "forget"):
            return reports
    messages = [f"{node}: {failure}" for node, failure in failures.items()]
    if not reports:
        raise BackupError("; ".join(messages))
    return [*reports, RepairReport(tuple(messages), ())]


def take_step_here(step: str, *, also: bool) -> RepairReport:
    """Take one repair step on this node, in each chosen repository, and return its report.

    `remove` takes out damaged files, `store` backs up all data again, `judge` tags and reports the versions that remain
    damaged, and `forget` deletes those. A failure in one repository is returned in the report, and not raised. The step
    applies to every repository, or with `also` only to the second.
    """
    failures: list[str] = []
    lost_versions: list[Version] = []
    for node in open_chosen_repositories(also=also):
        try:
            if step == "remove":
                node.damage.remove_damaged_files()
            elif step == "store":
                failures += filter(
                    None, (node.job.back_up(service, everything=True).failure for service in node.list_local_services())
                )
            elif step == "judge":
                lost_versions += node.damage.mark_lost_versions()
            elif step == "forget":
                node.damage.delete_versions([version for version in node.job.list_all_versions() if version.damaged])
        except BackupError as error:
            failures.append(str(error))
    return RepairReport(tuple(failures), tuple(lost_versions))
