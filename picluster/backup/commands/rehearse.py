"""Test a backup by restoring it, without touching the running service.

    picluster rehearse wiki                  test whether wiki would run with its newest backup
    picluster rehearse wiki --at yesterday   test yesterday's last backup

The newest backup is restored into a scratch directory on the service's node. A second copy of the service
starts there, without network or devices, and must pass the service's health check. Then the copy is removed.
See docs/guides/backup.md.

This command tests a backup. To test whether another node could take over an app using its own copy of the
current data, use `picluster services rehearse`.

Exit code 0: the restore works; 1: it does not; 2: the test could not run.
"""

from __future__ import annotations

import json
import time
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.backup.commands.chosen_version import VersionChoice, VersionOptions, choose_node_and_version, select_version
from picluster.backup.places import LAYER_REHEARSAL_DIRECTORY, REHEARSAL_DIRECTORY, list_backup_group
from picluster.backup.requests import RehearseRestore
from picluster.core.console.command import Command
from picluster.core.model.serialization import Plain
from picluster.core.texts.amounts import format_duration
from picluster.errors import BackupError, DoesNotFitError
from picluster.inventory.groups import group_of

if TYPE_CHECKING:  # loaded where they are wanted
    from picluster.backup.commands.on_node import NodeBackups
    from picluster.backup.versions import Version
    from picluster.core.model.services import Service

STEADY_S = 5.0
"""A copy without a health check has to keep running for this long."""


def run(options: VersionOptions) -> int:
    """Run `picluster rehearse` on this node or over SSH, and return the exit code."""
    choice = VersionChoice(options.service, options.at_s, options.id, node=options.node, also=options.also)
    if options.here:
        return rehearse_here(choice, as_json=options.json)
    return rehearse_over_ssh(options.inventory, choice, as_json=options.json)


def rehearse_over_ssh(inventory_path: Path | None, choice: VersionChoice, *, as_json: bool) -> int:
    """Have the node with the service's data rehearse a restore, and print its report. Return 0 if it works, else 1."""
    from picluster.backup.commands.over_ssh import connect_to_data_nodes  # noqa: PLC0415  SSH is loaded where it is wanted
    from picluster.core.console.dialogue import show_lines  # noqa: PLC0415  as above

    with connect_to_data_nodes(inventory_path, [choice.service]) as data_nodes:
        choice = choice.resolve_app(data_nodes.inventory)
        node_name, version, _ = choose_node_and_version(data_nodes, choice)
        report = data_nodes.ask_node(RehearseRestore(choice.service, version, choice.also), node_name)
    show_lines(
        json.dumps(report.as_json) if as_json else f"{'✓' if report.is_well else '✗'} {report.text}", verbatim=as_json
    )
    return 0 if report.is_well else 1


# ── on a node ───────────────────────────────────────────────────────────────────────────────────────────────────────────


def rehearse_here(choice: VersionChoice, *, as_json: bool) -> int:
    """Rehearse a restore on this node, store the outcome in its records, and print it. Return 0 if it works, else 1. Raises
    BackupError if the service does not run here, or the test cannot be made."""
    from picluster.backup.commands.on_node import open_node_backups, print_result  # noqa: PLC0415  the controller needs none of it

    node = open_node_backups(also=choice.also)
    choice = choice.resolve_app(node.place.inventory)
    services = node.list_local_services([choice.service])
    if not services:
        raise BackupError(f"{choice.service} is not running here, so its data is in use elsewhere. See picluster services")
    [service] = services
    version = select_version(node.job.list_versions(services), choice)
    began_s = time.time()
    problem, ready_s = try_restored_copy(node, service, version)
    age_s = max(0.0, began_s - version.time_s)
    took_s = time.time() - began_s
    success_text = "passed its health check" if service.check else "(no health check) was still running"
    outcome = (
        f"failed to run with its restored data: {problem}" if problem else f"{success_text} {ready_s:.0f} s after starting"
    )
    age = ", ".join([f"{format_duration(age_s)} old", *version.marks])
    text = f"{service.app_name}: a second copy {outcome}. The data was {age}, and the rehearsal took {took_s:.0f} s"
    for part in list_backup_group(node.place.inventory, service):
        record = replace(node.records.read(part.name), rehearsed_s=began_s, rehearsal=text, rehearsed_well=not problem)
        node.records.write(part.name, record)
    times: dict[str, Plain] = {"took_s": took_s, "ready_s": ready_s, "age_s": age_s}
    print_result({"service": service.name, "well": not problem, "told": text, **times}, [text], as_json=as_json)
    return 1 if problem else 0


def try_restored_copy(node: NodeBackups, service: Service, version: Version) -> tuple[str, float]:
    """Restore a version into a spare directory, start second copies of the service and its group on it, and remove all
    again.

    Returns why the copies did not run, or an empty string if they did; and the seconds until they were ready. Raises
    BackupError if the test cannot be made.
    """
    from picluster.backup.commands.on_node import print_progress  # noqa: PLC0415  as above
    from picluster.provision.remote.node import Node  # noqa: PLC0415  as above
    from picluster.services.layers.remote.restored_layers import fit_layers  # noqa: PLC0415  as above
    from picluster.services.rehearsals.system.installed_settings import find_installed_service  # noqa: PLC0415  as above
    from picluster.services.rehearsals.system.rehearsal_slot import reserve_rehearsal_slot  # noqa: PLC0415  as above
    from picluster.services.rehearsals.system.second_copy import SecondCopy, describe_memory_shortage  # noqa: PLC0415  as above

    inventory = node.place.inventory
    group = [find_installed_service(part) or part for part in group_of(inventory.services, service.name).services]
    # A part that needs a device cannot run twice, and one that is left out of backups has no data.
    startable_parts = [
        part for part in group if part.name == service.name or (not part.devices and {*part.volumes} <= {*service.volumes})
    ]
    if memory_problem := describe_memory_shortage(startable_parts):
        raise BackupError(f"{service.app_name}: {memory_problem}. Stop something else on {node.name} first")
    try:
        targets = node.restoring.plan_restore(service, version).targets
    except DoesNotFitError as error:
        return f"a restore would be refused: {error}", 0.0
    if any(volume.path not in targets for volume in service.volumes):
        raise BackupError(f"this version predates a change to the volumes of {service.app_name}. Run picluster backup first")
    has_layer = any(part.layer for part in group)
    place = LAYER_REHEARSAL_DIRECTORY if has_layer else REHEARSAL_DIRECTORY
    try:
        print_progress(f"restoring {service.app_name}")
        node.restoring.extract(version, directory := node.data.recreate_directory(place))
        for volume in service.volumes:
            containers = [part.name for part in inventory.services if part.layer and part.layer.volume == volume.name]
            fit_layers(Node(), Path(directory + volume.path), containers, {})  # as a restore would
        print_progress(f"starting a second copy of {' and '.join(part.name for part in startable_parts)}")
        with reserve_rehearsal_slot() as reserved_stage:
            watch_s = 0 if all(part.check for part in startable_parts) else STEADY_S
            ending = SecondCopy(reserved_stage, inventory, startable_parts, directory).start_once(watch_s, print_progress)
        return ending.reason and f"{ending.reason}: {'; '.join(ending.lines[-3:])}".removesuffix(": "), ending.ready_s
    finally:
        node.data.remove(place)


COMMAND = Command(VersionOptions, run)
