"""The steps of an edit that stops services, in their order. Each may be repeated after a power cut.

    hold      write the journal; while it exists, systemd starts none of the units
    copy      copy the data to the directory from which the new volume begins
    switch    set the old files aside, forget their records, and take the new inventory
    release   delete the journal; before a switch, also what was copied

`remember` notes volumes that have left the inventory. No step deletes anything but its own copies.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Any

from picluster.core.portable.atomic import sync_directory
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.manifest import ensure_state_directory
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.places import (
    APPLIED_SETTINGS_FILE,
    INVENTORY,
    JOURNAL,
    NEW_VOLUMES_FOLDER,
    OTHER_NAMES_FOLDER,
    RECORDS,
    REMOVED_VOLUMES_FILE,
    SET_ASIDE,
    UNDONE_UPDATES_FILE,
    VOLUMES_ROOT,
    classify_mounts,
    find_disk_device,
    has_files,
    locate_in_volume,
    mount_temporarily,
    read_json_note,
    write_json_note,
)
from picluster.provision.remote.protocol import ControllerChannel
from picluster.provision.remote.replicator import REPLICATOR
from picluster.provision.remote.steps.files import put_file
from picluster.volumes.remote import folders
from picluster.volumes.remote.closed_volumes import open_volume_data

Request = dict[str, Any]
SHARED_FILES = ("records.json", "records.new", "start.lists")
"""Files of all volumes, beside those that begin with the name of one."""
DROP_IN = "/etc/systemd/system/{}.d/picluster-edit.conf"
LONGEST_COPY_S = 86_400.0


def serve(_channel: ControllerChannel, node: Node, request: Request) -> None:
    """Handle the request `edit`: lock the node, and run the one step of an inventory edit that the request names."""
    with lock_node(node, request.get("who", ""), needs_folders=request["step"] != "applied"):
        try:
            STEPS[request["step"]](node, request)
        except OSError as error:
            raise Failure(f"{error.filename}: {error.strerror}") from error


def hold_units(node: Node, request: Request) -> None:
    """Stop the units of an edit, and write the journal that keeps systemd from starting them. Copies from an earlier attempt
    are deleted."""
    earlier_journal = read_json_note(node, JOURNAL)
    _delete_copies(node, earlier_journal)
    units = sorted({*earlier_journal.get("units", ()), *request["units"]})
    write_json_note(node, JOURNAL, {"stage": "held", "units": units, "made": [], "edit": request["edit"]})
    for unit in units:
        drop_in = node.locate(DROP_IN.format(unit))
        drop_in.parent.mkdir(parents=True, exist_ok=True)
        put_file(drop_in, f"[Unit]\nConditionPathExists=!{JOURNAL}\n".encode(), 0o644)
    node.commands.run("systemctl", "daemon-reload")
    node.commands.run("sync")
    for unit in units:
        _stop_unit(node, unit)


def copy_volume_data(node: Node, request: Request) -> None:
    """Copy the data of an edit to the directories from which the new volumes begin, and record each copy in the journal.

    If an occupied destination is the volume's own path, or the job copies single folders, it is renamed to
    `NAME.before-edit`, or deleted if this edit has made it. Raises Failure if any other destination is occupied, a volume is
    in use, or a disk is missing.
    """
    for serial in request["disks"]:
        find_disk_device(node, serial)  # the switch needs it, and cannot be undone
    for job in request["copies"]:
        folder, to_folder = job.get("folders") or ("", "")
        destination = job["to"] + to_folder
        target = node.locate(destination)
        if mounted_paths := [path for path in (job["path"], job["to"]) if classify_mounts(node).get(path)]:
            raise Failure(f"the volume at {mounted_paths[0]} is still in use")
        if has_files(target) and job["to"] != job["path"] and not job.get("folders"):
            raise Failure(f"{destination} is not empty")
        with _open_source(node, job) as top:
            source = locate_in_volume(top, folder)
            journal = read_json_note(node, JOURNAL)
            if has_files(locate_in_volume(node.locate(job["to"]), to_folder)) and job["to"] in journal["made"]:
                shutil.rmtree(target)  # a copy that this edit has made of what it replaces
            elif has_files(target):  # from before the volume was copied
                target.rename(_find_unused_path(target.with_name(f"{target.name}.before-edit")))
            write_json_note(node, JOURNAL, {**journal, "made": [*journal["made"], destination]})
            target.mkdir(parents=True, exist_ok=True)
            if source.is_dir():
                node.commands.run("cp", "--archive", f"{source}/.", str(target), most_s=LONGEST_COPY_S)
        node.commands.run("sync", "--file-system", str(target), most_s=LONGEST_COPY_S)


def switch_volumes(node: Node, request: Request) -> None:
    """Commit an edit: set the old volumes' files aside, forget their records, and install the new inventory. The replicator
    is stopped meanwhile. Nothing happens unless the units are held."""
    journal = read_json_note(node, JOURNAL)
    names = request["names"]
    volumes_folder = node.locate(VOLUMES_ROOT)
    if journal.get("stage") not in ("held", "switching"):
        return
    write_json_note(node, JOURNAL, {**journal, "stage": "switching", "made": []})
    has_replicator = _stop_unit(node, REPLICATOR)
    for serial in request["disks"]:
        with mount_temporarily(node, find_disk_device(node, serial), "noatime") as disk:
            _set_aside(node, disk, names)
    if volumes_folder.is_dir():
        _set_aside(node, volumes_folder, names)
    for path in (RECORDS, REMOVED_VOLUMES_FILE):
        if (records := read_json_note(node, path)).keys() & set(names):
            write_json_note(node, path, {name: value for name, value in records.items() if name not in names})
    if node.locate(INVENTORY).exists():  # with the old one, the replicator would make the old files again
        put_file(node.locate(INVENTORY), request["inventory"].encode(), 0o644)
    write_json_note(node, JOURNAL, {**journal, "stage": "switched", "made": []})
    if has_replicator:
        node.commands.run("systemctl", "start", "--no-block", REPLICATOR)


def release_units(node: Node, request: Request) -> None:
    """End an edit: delete its journal and drop-ins, so that the units may start again, and enable the requested ones. If the
    switch has not begun, the copies are deleted too."""
    journal = read_json_note(node, JOURNAL)
    _delete_copies(node, journal)
    for unit in journal.get("units", ()):
        drop_in = node.locate(DROP_IN.format(unit))
        drop_in.unlink(missing_ok=True)
        if drop_in.parent.is_dir() and not has_files(drop_in.parent):
            drop_in.parent.rmdir()
    for unit in request["enable"]:
        node.commands.run("systemctl", "enable", unit)
    node.locate(JOURNAL).unlink(missing_ok=True)
    node.commands.run("sync")
    node.commands.run("systemctl", "daemon-reload")


def record_removed_volumes(node: Node, request: Request) -> None:
    """Update this node's list of volumes that have left the inventory: add `volumes`, and drop those in `forget`."""
    removed_volumes = {
        name: volume for name, volume in read_json_note(node, REMOVED_VOLUMES_FILE).items() if name not in request["forget"]
    }
    for name, volume in request["volumes"].items():
        removed_volumes[name] = {**volume, "containers": request["containers"][name]}
    write_json_note(node, REMOVED_VOLUMES_FILE, removed_volumes)


def record_new_volumes(node: Node, request: Request) -> None:
    """Keep an empty file for each of the request's `names`, and no other."""
    folder = ensure_state_directory(node, NEW_VOLUMES_FOLDER)
    for file in [file for file in folder.iterdir() if file.name not in request["names"]]:
        file.unlink()
    for name in request["names"]:
        put_file(folder / name, b"", 0o644)


def record_renames(node: Node, request: Request) -> None:
    folder = ensure_state_directory(node, OTHER_NAMES_FOLDER)
    for new, old in request["old_names"].items():
        earlier = node.read_text(f"{STATE}/{OTHER_NAMES_FOLDER}/{old}").split()
        for name, other in ((new, old), (old, new)):
            others = (one for one in dict.fromkeys((other, *earlier)) if one != name)
            put_file(folder / name, "".join(f"{one}\n" for one in others).encode(), 0o644)


def record_undone_updates(node: Node, request: Request) -> None:
    """Store the request's inventory sections as this node's record of the updates that were undone."""
    write_json_note(node, UNDONE_UPDATES_FILE, request["sections"])


def record_applied_settings(node: Node, request: Request) -> None:
    write_json_note(node, APPLIED_SETTINGS_FILE, request["settings"])


STEPS = {
    "hold": hold_units,
    "copy": copy_volume_data,
    "switch": switch_volumes,
    "release": release_units,
    "remember": record_removed_volumes,
}
STEPS |= {
    "new": record_new_volumes,
    "renamed": record_renames,
    "undone": record_undone_updates,
    "applied": record_applied_settings,
    "needs": folders.note_needs,
    "give_up": folders.accept_folders_as_they_are,
    "await": folders.await_restores,
}


def _stop_unit(node: Node, unit: str) -> bool:
    """Stop a systemd unit if the node has it, and return whether it has."""
    exists = "LoadState=not-found" not in node.commands.run("systemctl", "show", "--property=LoadState", unit)
    if exists:
        node.commands.run("systemctl", "stop", unit)
    return exists


def _delete_copies(node: Node, journal: Request) -> None:
    """Empty the folders into which the journal's edit has copied data. They were empty before, and the originals are
    untouched."""
    for folder in map(node.locate, journal.get("made", ())):
        for file in folder.iterdir() if folder.is_dir() else ():
            if file.is_symlink() or not file.is_dir():
                file.unlink()
            elif file.name != "lost+found":
                shutil.rmtree(file)


@contextmanager
def _open_source(node: Node, job: Request) -> Iterator[Path]:
    """Provide the directory with the data that a copy job reads. A volume on the card or on a disk is mounted during the
    block."""
    if not job["kind"]:
        yield node.locate(job["path"])
    elif node.locate(f"{VOLUMES_ROOT}/{job['name']}.{job['kind']}").exists() or not job["disk"]:
        with open_volume_data(node, node.locate(VOLUMES_ROOT), job["name"], job["kind"]) as folder:
            yield folder
    else:
        with (
            mount_temporarily(node, find_disk_device(node, job["disk"]), "noatime") as disk,
            open_volume_data(node, disk, job["name"], job["kind"]) as folder,
        ):
            yield folder


def _set_aside(node: Node, volumes_folder: Path, names: list[str]) -> None:
    """Unmount the files of the named volumes, and move them into a new dated folder below `_set-aside`. Both the files and
    `_set-aside` are in `volumes_folder`."""
    files = [
        file for file in volumes_folder.iterdir() if file.name.partition(".")[0] in names and file.name not in SHARED_FILES
    ]
    folder = _find_unused_path(volumes_folder / SET_ASIDE / time.strftime("%Y-%m-%d-%H%M"))
    for file in files:
        if str(file) in classify_mounts(node):  # a subvolume only looks like a mount point
            node.commands.run("umount", str(file))
    for file in files:
        folder.mkdir(parents=True, exist_ok=True)
        file.rename(folder / file.name)
        sync_directory(folder)
    sync_directory(volumes_folder)


def _find_unused_path(path: Path) -> Path:
    """Return the path if nothing exists there, and otherwise the first free one with `-2`, `-3` … appended."""
    names = (path.with_name(f"{path.name}-{number}") if number > 1 else path for number in count(1))
    return next(name for name in names if not name.exists())
