"""Restore a service's data from a backup.

    picluster restore wiki                      restore the newest version
    picluster restore wiki --at yesterday       restore yesterday's last version
    picluster restore wiki --id 3fa9c1d2        restore a version that `picluster backup --list` shows
    picluster restore wiki /data/start.txt      restore one file or folder, by its path in the container
    picluster restore wiki --to /var/tmp/wiki   only extract the files, on the service's node
    picluster restore wiki --from notes         restore a version from before the service was renamed

It asks before it replaces anything. The service keeps running during the download. Then it stops, its current
data is backed up, and it starts with the restored data. Current data that does not fit in the backup is set aside in its
volume. If the volume is a mirror or lacks room for both copies, the service stops before the download. If the newest backup
is incomplete or much smaller than earlier ones, choose one with --id.
With PATH, only that is replaced. What was there is set aside, and `picluster services kept` lists it.
See docs/guides/backup.md.

Exit code 0: done; 1: the data was restored, but the service is not running; 2: the data was not restored.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.agent.clients.agents import bring_address
from picluster.backup.commands.chosen_services import filter_backed_up_names, resolve_backup_services
from picluster.backup.commands.chosen_version import (
    VersionChoice,
    VersionOptions,
    choose_node_and_version,
    describe_version,
    select_version,
)
from picluster.backup.requests import RestoreReport, RestoreVersion
from picluster.backup.restoring import choose_target_volumes
from picluster.backup.single_path import locate_path
from picluster.core.console.command import Command
from picluster.core.console.options import DryRunOption, InvalidValueError, flag, option, repeated, word
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import RunMode
from picluster.errors import BackupError
from picluster.inventory.groups import group_of

if TYPE_CHECKING:  # loaded where they are wanted
    from picluster.backup.commands.on_node import NodeBackups
    from picluster.backup.commands.over_ssh import DataNodes, Listings
    from picluster.backup.versions import Version
    from picluster.core.model.inventory import Inventory
    from picluster.core.model.services import Service


def _parse_path_and_volume(argument: str) -> tuple[str, str]:
    """Split an argument `PATH=VOLUME` of `--into` into its two parts. Raises InvalidValueError."""
    path, equals, volume = argument.rpartition("=")
    if not equals or not path.startswith("/"):
        raise InvalidValueError(f'cannot parse "{argument}"; specify a path and a volume, such as /srv/house=home')
    return path.rstrip("/"), volume


class RestoreOptions(VersionOptions, DryRunOption):
    path: str | None = word("PATH", default=None, help="restore only this file or folder, as the container sees it")
    to: str | None = option(
        "--to", metavar="DIR", exclusive="current", help="only extract the files into this directory on the node"
    )
    source: str | None = option(
        "--from", metavar="NAME", help="use the backups made under this name (default: the service's own)"
    )
    into: tuple[tuple[str, str], ...] = repeated(
        "--into",
        parse=_parse_path_and_volume,
        metavar="PATH=VOLUME",
        help="restore this path of the backup into this volume, if volumes were renamed; PATH= skips the path",
    )
    any_version: bool = flag("--any-version", help="restore even if a newer version of the service wrote the data")
    discard_current: bool = flag(
        "--discard-current", exclusive="current", help="permanently delete the current data instead of backing it up"
    )
    yes: bool = flag("-y", "--yes", help="do not ask for confirmation")
    then_start: bool = flag("--then-start", help="")
    identity: str = option("--identity", default="", metavar="ID", help="")
    hex_path: bytes = option("--hex-path", default=b"", parse=bytes.fromhex, metavar="HEX", help="")


@frozen_dataclass
class Destination:
    """Says where the files of a version go."""

    folder: str | None
    """The folder into which the files are only extracted. If it is None, they replace the service's data."""
    volumes: Mapping[str, str]
    """The volumes for those paths of the version that were renamed."""
    any_version: bool
    """Whether the service may get data that a later version of it has written."""
    discards_current: bool = False
    """Whether the owner gives up the data that is replaced."""
    path: str = ""
    """The only file or folder to restore, as the service sees it."""
    dry_run: bool = False


def run(options: RestoreOptions) -> int:
    """Run `picluster restore` on this node or over SSH, and return the exit code."""
    if options.to and not options.to.startswith("/"):
        raise BackupError(f"--to {options.to} is not an absolute path. Use a path such as /var/tmp/{options.service}")
    choice = VersionChoice(options.service, options.at_s, options.id, options.source, options.node, options.also)
    path = os.fsdecode(options.hex_path) if options.path is None else options.path
    if options.path is not None and not path.startswith("/"):
        raise BackupError(f'"{path}" is not an absolute path. Use the path in the container, such as /data/notes.txt')
    if path and (options.to or options.discard_current):
        raise BackupError("--to and --discard-current apply only to all of the data. Omit the option, or the path")
    destination = Destination(
        options.to, dict(options.into), options.any_version, options.discard_current, path, options.dry_run
    )
    if options.here:
        return restore_here(
            choice,
            destination,
            then_start=options.then_start,
            identity=options.identity,
            yes=options.yes,
            as_json=options.json,
        )
    return restore_over_ssh(options.inventory, choice, destination, yes=options.yes, as_json=options.json)


def restore_over_ssh(
    inventory_path: Path | None, choice: VersionChoice, destination: Destination, *, yes: bool, as_json: bool
) -> int:
    """Have the node with the service's data restore or extract a version, print its report, and return the exit code: 1 if
    the report is bad, else 0, also if the user declines.

    The user is asked before any data is replaced, unless `yes` is set.
    """
    from picluster.backup.commands.over_ssh import connect_to_data_nodes  # noqa: PLC0415  SSH is loaded where it is wanted
    from picluster.core.console.dialogue import confirm, show_lines, show_message  # noqa: PLC0415  as above

    with connect_to_data_nodes(inventory_path, [choice.service], former=True) as data_nodes:
        place = locate_path(data_nodes.inventory, choice.service, destination.path) if destination.path else None
        choice = replace(choice, service=place.service.name if place else choice.service).resolve_app(data_nodes.inventory)
        service = None if destination.folder else find_service_to_restore(data_nodes.inventory, choice.service)
        node_name, version, listings = choose_node_and_version(
            data_nodes, choice, replaces=not destination.folder, anywhere=bool(destination.folder)
        )
        request = RestoreVersion(
            place.service.name if place else service.name if service else choice.service,
            version,
            also=choice.also,
            source=choice.source,
            into=tuple(destination.volumes.items()),
            folder=destination.folder,
            any_version=destination.any_version,
            discards_current=destination.discards_current,
            path=destination.path,
            dry_run=destination.dry_run,
        )
        question = build_restore_question(service, version, node_name, destination) if service else ""
        if place and not yes and not destination.dry_run:  # only the node can look into the backup
            question = data_nodes.ask_node(replace(request, dry_run=True), node_name).text
        if service is None or destination.dry_run:
            report = data_nodes.ask_node(request, node_name)
        elif confirm(question, yes=yes):
            report = restore_on_node(data_nodes, service, node_name, request, listings)
        else:
            show_message("nothing was done")
            return 0
    show_lines(json.dumps(report.as_json) if as_json else report.text, verbatim=as_json)
    return 0 if report.is_well else 1


def restore_on_node(
    data_nodes: DataNodes, service: Service, node: str, request: RestoreVersion, listings: Listings
) -> RestoreReport:
    """Have the named node replace the service's data, and return its report. Raises PiclusterError.

    If a recovery has held the service back until this restore, it is released on the other nodes too.
    """
    from picluster.provision.commands.ssh_session import identify_controller  # noqa: PLC0415  SSH is loaded where it is wanted
    from picluster.volumes.edit_steps import (  # noqa: PLC0415  as above
        request_awaiting,
        run_edit_step,
    )

    with hold_service_on_node(data_nodes, service, node, listings) as (identity, then_start):
        report = data_nodes.ask_node(replace(request, identity=identity, then_start=then_start), node)
    if report.was_awaited and service.run is RunMode.ONCE:
        release = request_awaiting(
            identify_controller(), released=group_of(data_nodes.inventory.services, service.name).services
        )
        run_edit_step(data_nodes.pool, data_nodes.select_nodes(listings.keys() - {node}), lambda _node: release)
    return report


def find_service_to_restore(inventory: Inventory, name: str) -> Service:
    """Return the named service with the volumes of its group.

    Raises BackupError, with advice on how to get its earlier backups, if the inventory does not back it up.
    """
    try:
        return resolve_backup_services(inventory, [name])[0]
    except BackupError as error:
        fix = f"If it has earlier backups, use picluster restore SERVICE --from {name}, or picluster restore {name} --to DIR"
        raise BackupError(f"{str(error).rstrip('.')}{'' if str(error).endswith('?') else '.'} {fix}") from error


@contextmanager
def hold_service_on_node(
    data_nodes: DataNodes, service: Service, node: str, listings: Listings
) -> Iterator[tuple[str, bool]]:
    """Prepare the restore of a service that runs nowhere: stop it, and bring its address to `node`.

    Without this, the address of a service that cannot start goes from node to node, or stays on one without its data. Yields
    this command's identity if it has stopped the service, and whether the node has to end that stop. It leaves those of
    the user and of a recovery.
    """
    from picluster.agent.clients.cluster import Cluster as AgentsOverSsh  # noqa: PLC0415  SSH is loaded late
    from picluster.services.orders.control import get_service_view  # noqa: PLC0415  as above
    from picluster.services.orders.owned_stop import OwnedStop, Purpose  # noqa: PLC0415  as above

    agents = AgentsOverSsh(data_nodes.pool, data_nodes.inventory)
    agents.skip_nodes(other.name for other in data_nodes.nodes if other.name not in listings)
    view = get_service_view(agents.fetch_snapshot(), service.name)
    is_in_recovery = view.stopped_for is not None and view.stopped_for.identity == agents.identity
    if view.runs_on or not service.address or not service.moving_volumes or node not in listings:
        yield agents.identity if is_in_recovery else "", False
        return
    with OwnedStop(agents, "restore", Purpose.USE_DATA) as stop:
        stop.stop([service.name])
        bring_address(agents, service.address, node)
        yield agents.identity, not view.stopped


def build_restore_question(service: Service, version: Version, node: str, destination: Destination) -> str:
    """Return the question that asks the user to confirm the replacement of a service's data. Raises DoesNotFitError."""
    fate = "Any readable data is backed up or set aside first"
    if destination.discards_current:
        fate = "Its current data is permanently deleted"
    whose = "the backup" if version.service == service.name else f"the backup of {version.service}"
    return (
        f"Replace the data of {service.app_name} on {node} with {whose} from "
        f"{describe_version(version)}?{describe_paths(service, version, destination.volumes)} It will be stopped during the "
        f"restore. {fate}."
    )


def describe_paths(service: Service, version: Version, into: Mapping[str, str]) -> str:
    """Return sentences, each after a space, about the paths that a restore moves, leaves out or does not touch.

    The text is empty if the version has the same paths as the service's volumes. `into` maps paths of the version to the
    names of the volumes that get them; an empty name leaves a path out.
    """
    targets = choose_target_volumes(service, version, into)
    sentences = [f" {path} goes into {volume.path}." for path, volume in targets.items() if path != volume.path]
    sentences += [f" {path} is skipped." for path in version.data_paths if path not in targets]
    sentences += [f" {volume.path} is left unchanged." for volume in service.volumes if volume not in targets.values()]
    return "".join(sentences)


# ── on a node ───────────────────────────────────────────────────────────────────────────────────────────────────────────


def restore_here(
    choice: VersionChoice, destination: Destination, *, then_start: bool, identity: str, yes: bool, as_json: bool
) -> int:
    """Extract a version on this node, or after confirmation replace the service's data by it, and print the outcome.

    `identity` and `then_start` are those of `DataReplacement`. Returns the exit code: 1 if a service should run afterwards
    and does not, else 0. Raises BackupError if the data to replace is in use on another node. `yes` skips the confirmation.
    If the user declines, nothing is restored and the code is 0.
    """
    from picluster.backup.commands.data_replacement import DataReplacement  # noqa: PLC0415  as above
    from picluster.backup.commands.on_node import open_node_backups, print_result  # noqa: PLC0415  the controller needs none of it
    from picluster.backup.commands.path_replacement import PathReplacement  # noqa: PLC0415  as above
    from picluster.core.console.dialogue import confirm  # noqa: PLC0415  as above

    node = open_node_backups(also=choice.also)
    inventory = node.place.inventory
    versions_by_name = node.list_versions_by_name()
    place = locate_path(inventory, choice.service, destination.path) if destination.path else None
    choice = replace(choice, service=place.service.name if place else choice.service).resolve_app(inventory)
    former_names = [name for name in versions_by_name if not filter_backed_up_names(inventory, [name])]
    versions = versions_by_name.get(choice.source or choice.service, ())
    if destination.folder:
        version = select_version(versions, choice, former_names)
        message = f"this would extract the backup from {describe_version(version)} into {destination.folder} on {node.name}"
        message = message if destination.dry_run else extract_version(node, version, destination.folder)
        print_result({"well": True, "told": message}, [message], as_json=as_json)
        return 0
    service = find_service_to_restore(inventory, choice.service)
    into = dict(destination.volumes)
    if not destination.dry_run and not node.list_local_services([service.name]):
        raise BackupError(f"{service.app_name} is not running here, so its data is in use elsewhere. See picluster services")
    version = select_version(versions, choice, former_names, replaces=True)
    other_version_note = node.stamps.check_restore(
        service, version, is_agreed=destination.any_version, path=destination.path
    )
    if place:
        replacement_of_path = PathReplacement(node, service, version, into, identity, place)
        return replacement_of_path.run(dry_run=destination.dry_run, then_start=then_start, yes=yes, as_json=as_json)
    question = build_restore_question(service, version, node.name, destination)
    if destination.dry_run:
        print_result({"well": True, "told": question}, [question], as_json=as_json)
    if destination.dry_run or not confirm(question, yes=yes):
        return 0
    with node.data.lock_volumes(service):
        replacement = DataReplacement(node, service, version, into, identity, discards_current=destination.discards_current)
        is_well, message = replacement.carry_out(then_start=then_start)
    message += describe_paths(service, version, into) + other_version_note
    message += "".join(f"\n! {note}" for note in replacement.layer_notes)
    print_result(
        {"well": is_well, "told": message, **({"was_awaited": True} if replacement.was_awaited else {})},
        [message],
        as_json=as_json,
    )
    return 0 if is_well else 1


def extract_version(node: NodeBackups, version: Version, target: str) -> str:
    """Extract a version's files into an empty or new directory, and return a message for the user. Raises BackupError, also
    if the version has no files.

    `target` is that directory on this node. The message has a warning if it lies in memory.
    """
    node.data.require_empty_directory(target)
    if not (file_count := node.restoring.extract(version, target)):
        problem = f"{version.service} from {describe_version(version)} has no files"
        raise BackupError(f"{problem}. Choose another version with --id; picluster backup --list shows them")
    text = f"✓ {version.service} from {describe_version(version)} is in {target} on {node.name}: {file_count} file"
    text += "s" if file_count > 1 else ""
    if node.data.identify_file_system(target) == "tmpfs":
        text += ". That directory is in RAM: delete it soon, and use /var/tmp for files that must survive a reboot"
    return text


COMMAND = Command(RestoreOptions, run)
