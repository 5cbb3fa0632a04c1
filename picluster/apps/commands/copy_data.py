"""`picluster services copy`: brings the data that an app had under Docker into its volume."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.apps.compose.draft import normalize_project_name
from picluster.apps.compose.mounts import DOCKER_VOLUMES
from picluster.apps.moves.system.old_data import MeasuredPath, OldMachine
from picluster.core.conditions.volume_status import advise_on_room
from picluster.core.console.command import Command
from picluster.core.console.copy_progress import CopyProgress
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.console.options import Completion, DryRunOption, YesOption, flag, option, word
from picluster.core.console.silence import SILENCE_NOTICE
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.core.portable.console import has_keyboard
from picluster.errors import PiclusterError, ProvisionError, UseUnknownError
from picluster.inventory.apps import AppSource, DataFolder, apps_of, services_named, suggest_whole_app
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.inventory.value_reader import suggest_option
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import lock_cluster, open_session
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.shell import Shell
from picluster.provision.secrets import open_secrets
from picluster.services.commands.data_swap import swap_data
from picluster.services.commands.exec_in_container import build_node_ssh_command
from picluster.services.outgoing.folder_filter import find_private_files
from picluster.services.outgoing.private_files import describe_held_back
from picluster.services.volume_data.incoming_data import MakeRoom, StageArchive

REMOTE = re.compile(r"((?:[\w.][\w.-]*@)?\w[\w.-]+):(.*)")
"""The form `[USER@]HOST:FOLDER` of scp. One letter before the colon is a drive of Windows."""


class CopyOptions(InventoryOption, YesOption, DryRunOption):
    service: str = word(
        "APP",
        completes=Completion.SERVICES,
        if_missing="which app?",
        help="the app to copy the data to, as named in the inventory",
    )
    source: str | None = option(
        "--from",
        metavar="[USER@HOST:]FOLDER",
        help="the folder from which Docker ran the app (default: the folder of its Compose file on this computer)",
    )
    stopped: bool = flag("--stopped", help="assume that the app is stopped on the old machine (default: ask Docker there)")


def run(options: CopyOptions) -> int:
    """Replace the folders in an app's volume by those that it had under Docker, after a confirmation.

    The app stops meanwhile, and its present data is kept. A dry run only lists the folders. Raises PiclusterError if the old
    containers may still run, or unless all folders go below one copied volume.
    """
    path, inventory = open_inventory(options.inventory)
    app = _leave_out_shared_folders(_find_app_with_data(inventory, options.service, path), inventory)
    services = services_named(inventory, app.name)
    machine, folder = _parse_source(options.source or app.folder, inventory, path)
    try:
        old_folders = _find_old_folders(machine, app, folder, asks_docker=not options.stopped)
    except UseUnknownError as error:
        risk = f"{error}. A copy of a running database may be unusable"
        if options.yes or not has_keyboard() or not confirm(f"{risk}. Have you stopped it?", yes=options.yes):
            raise PiclusterError(f"{risk}. Run docker compose stop on the old machine, then add --stopped") from error
        old_folders = _find_old_folders(machine, app, folder, asks_docker=False)
    private = find_private_files(path, apps_of(inventory).values())
    old_folders = {
        data_folder: machine.hold_back(old_folder, Path(app.folder, data_folder.origin), private)
        for data_folder, old_folder in old_folders.items()
    }
    volumes = {volume.name: volume for service in services for volume in service.mounted_volumes}
    target_volumes = {volumes[data_folder.volume] for data_folder in old_folders}
    if (
        len(target_volumes) > 1
        or not all(volume.is_copied for volume in target_volumes)
        or not all(data_folder.path for data_folder in old_folders)
    ):
        problem = f"the volumes key of [apps.{app.name}] puts some of this data into other volumes"
        raise PiclusterError(f"{problem}. Copy it with `picluster ssh` and tar")
    [volume] = target_volumes
    show_lines(
        *(
            f"{old_folder.path}  {format_size(old_folder.size_bytes)}  → {volume.path}/{data_folder.path}"
            for data_folder, old_folder in old_folders.items()
        ),
        *(line for old_folder in old_folders.values() for line in describe_held_back(old_folder.path, old_folder.held_back)),
    )
    if options.dry_run:
        return 0
    if not confirm(
        f"Replace these folders of {app.name}? It is stopped during the copy, and its current data is set aside.",
        yes=options.yes,
    ):
        show_message("nothing was done")
        return 0
    with (
        lock_cluster(path, "services copy"),
        open_session(path, inventory, choose_watcher(inventory.nodes, quiet=True)) as session,
    ):
        stage = partial(_stage_folders, volume, machine, old_folders.values())
        return swap_data(session, volume, [data_folder.path for data_folder in old_folders], stage, command="services copy")


def _find_app_with_data(inventory: Inventory, name: str, path: Path) -> AppSource:
    """Return the app with this name. Raises PiclusterError if there is none, or if it has no data that could be copied."""
    apps = apps_of(inventory)
    if name not in apps:
        fix = suggest_option(name, tuple(apps)) if apps else "Add one: picluster services add FOLDER"
        raise PiclusterError(f"there is no app {name} in {path}. {suggest_whole_app(inventory, name) or fix}")
    if not any(folder.origin for folder in apps[name].data):
        raise PiclusterError(f"the Compose file of {name} mounts no folders or named volumes, so there is nothing to copy")
    return apps[name]


def _leave_out_shared_folders(app: AppSource, inventory: Inventory) -> AppSource:
    """Return the app without the folders that are in the volumes of other apps, and print a warning for each.

    Such a folder comes with the other app, which may have changed it since. An app that has no other folders stays whole.
    """
    owners = {other.volume: other.name for other in apps_of(inventory).values() if other.name != app.name}
    own_data = tuple(folder for folder in app.data if folder.volume not in owners)
    if not own_data:
        return app
    for folder in (folder for folder in app.data if folder not in own_data):
        show_message(f"! {folder.path} is unchanged because it is in the volume of {owners[folder.volume]}")
    return replace(app, data=own_data)


def _parse_source(source: str, inventory: Inventory, path: Path) -> tuple[OldMachine, str]:
    """Turn `[USER@HOST:]FOLDER` into the machine that has the old data, and the folder of the Compose file there. Without a
    host that is this machine. A node is reached with the secrets of the inventory at `path`."""
    if (remote := REMOTE.fullmatch(source)) is None:
        folder = str(Path(source).expanduser().resolve())
        return OldMachine("this machine", (), folder), folder
    host = remote[1]
    folder = remote[2] or "~"
    node = inventory.node(host)
    SILENCE_NOTICE.switch_off()
    ssh_command = ["ssh", "--", host] if node is None else build_node_ssh_command(inventory, open_secrets(path), node)
    return OldMachine(host, ssh_command, folder), folder


def _find_old_folders(
    machine: OldMachine, app: AppSource, folder: str, *, asks_docker: bool
) -> dict[DataFolder, MeasuredPath]:
    """Return the path and size of each data folder of the app on the old machine, and print a warning for missing ones.

    Docker names volumes after the Compose file's folder, which may have had another name there, so both names are tried.
    Raises PiclusterError if no folder is found. With `asks_docker`, it is also raised if the app still runs in Docker there.
    """
    projects = list(
        dict.fromkeys((normalize_project_name(posixpath.basename(folder.rstrip("/"))) or app.project, app.project))
    )
    volume_prefix = f"{DOCKER_VOLUMES}/{app.project}_"
    candidates = {
        (data_folder, data_folder.origin.replace(volume_prefix, f"{DOCKER_VOLUMES}/{project}_", 1)): None
        for data_folder in app.data
        for project in projects
        if data_folder.origin
    }
    old_folders: dict[DataFolder, MeasuredPath] = {}
    for (data_folder, _), old_folder in zip(
        candidates, machine.measure_paths([path for _, path in candidates], projects if asks_docker else ()), strict=True
    ):
        if old_folder is not None:
            old_folders.setdefault(data_folder, old_folder)
    for data_folder in app.data:
        if data_folder not in old_folders:
            reason = f"{data_folder.origin} does not exist" if data_folder.origin else "its volume has no name in Docker"
            show_message(f"! {data_folder.path or data_folder.volume} is unchanged because {reason}")
    if not old_folders:
        raise PiclusterError(
            f"no data found for {app.name}. Specify the folder of its Compose file: --from [USER@HOST:]FOLDER"
        )
    return old_folders


def _stage_folders(volume: Volume, machine: OldMachine, folders: Collection[MeasuredPath], shell: Shell) -> None:
    """Bring the folders to the node that holds the app's address, while the app is stopped, and show the progress. Makes
    room in the volume first, and raises ProvisionError if they still do not fit."""
    total_bytes = sum(folder.size_bytes for folder in folders)
    if (free_bytes := send(shell, MakeRoom(volume))) < total_bytes:
        problem = f"it needs {format_size(total_bytes)}, but its volume only has room for {format_size(free_bytes)}"
        raise ProvisionError(f"{problem}. {advise_on_room(volume)}")
    progress = CopyProgress(total_bytes)
    for number, folder in enumerate(folders):
        with closing(machine.stream_archive(folder.path, folder.held_back)) as pieces:
            send(shell, StageArchive(volume, number, progress.count_pieces(pieces)))


COMMAND = Command(CopyOptions, run)
