"""The steps of an edit that stops services, in their order. Each may be repeated after a power cut.

    hold      write the journal; while it exists, systemd starts none of the units
    copy      copy the data to the directory from which the new volume begins
    switch    set the old files aside, forget their records, and take the new inventory
    release   delete the journal; before a switch, also what was copied

No step deletes anything but its own copies.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import count
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import to_plain
from picluster.core.portable.atomic import sync_directory
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import (
    INVENTORY,
    JOURNAL,
    RECORDS,
    REMOVED_VOLUMES_FILE,
    SET_ASIDE,
    VOLUMES_ROOT,
    Document,
    classify_mounts,
    find_disk_device,
    has_files,
    locate_in_volume,
    mount_temporarily,
    read_json_note,
    write_json_note,
)
from picluster.provision.remote.replicator import REPLICATOR
from picluster.provision.remote.steps.files import put_file
from picluster.volumes.remote.closed_volumes import open_volume_data
from picluster.volumes.remote.holdings import EditJournal, read_journal

SHARED_FILES = ("records.json", "records.new", "start.lists")
"""Files of all volumes, beside those that begin with the name of one."""
DROP_IN = "/etc/systemd/system/{}.d/picluster-edit.conf"
LONGEST_COPY_S = 86_400.0


@frozen_dataclass
class DataCopy:
    """The data of an old volume, and the directory `to` from which the new volume begins."""

    name: str
    path: str
    kind: str
    disk: str
    to: str
    folders: Sequence[str] = ()
    """If only a folder moves, these are its paths in the old volume and in the new one."""


def hold_units(node: Node, who: str, edit: Document, units: Sequence[str] = ()) -> None:
    """Stop the units of an edit, and write the journal that keeps systemd from starting them. Copies from an earlier attempt
    are deleted."""
    with lock_node(node, who):
        earlier_journal = read_journal(node) or EditJournal()
        _delete_copies(node, earlier_journal)
        held_units = tuple(sorted({*earlier_journal.units, *units}))
        _write_journal(node, EditJournal("held", held_units, (), edit))
        for unit in held_units:
            drop_in = node.locate(DROP_IN.format(unit))
            drop_in.parent.mkdir(parents=True, exist_ok=True)
            put_file(drop_in, f"[Unit]\nConditionPathExists=!{JOURNAL}\n".encode(), 0o644)
        node.commands.run("systemctl", "daemon-reload")
        node.commands.run("sync")
        for unit in held_units:
            _stop_unit(node, unit)


def copy_volume_data(node: Node, who: str, copies: Sequence[DataCopy], disks: Sequence[str]) -> None:
    """Copy the data of an edit to the directories from which the new volumes begin, and record each copy in the journal.

    If an occupied destination is the volume's own path, or the job copies single folders, it is renamed to
    `NAME.before-edit`, or deleted if this edit has made it. Raises Failure if any other destination is occupied, a volume is
    in use, or a disk is missing.
    """
    with lock_node(node, who):
        for serial in disks:
            find_disk_device(node, serial)  # the switch needs it, and cannot be undone
        for job in copies:
            _make_copy(node, job)


def _make_copy(node: Node, job: DataCopy) -> None:
    folder, to_folder = job.folders or ("", "")
    destination = job.to + to_folder
    target = node.locate(destination)
    if mounted_paths := [path for path in (job.path, job.to) if classify_mounts(node).get(path)]:
        raise Failure(f"the volume at {mounted_paths[0]} is still in use")
    if has_files(target) and job.to != job.path and not job.folders:
        raise Failure(f"{destination} is not empty")
    with _open_source(node, job) as top:
        source = locate_in_volume(top, folder)
        if (journal := read_journal(node)) is None:
            raise Failure("another run has ended this edit. Run picluster up again")
        if has_files(locate_in_volume(node.locate(job.to), to_folder)) and job.to in journal.made:
            shutil.rmtree(target)  # a copy that this edit has made of what it replaces
        elif has_files(target):  # from before the volume was copied
            target.rename(_find_unused_path(target.with_name(f"{target.name}.before-edit")))
        _write_journal(node, replace(journal, made=(*journal.made, destination)))
        target.mkdir(parents=True, exist_ok=True)
        if source.is_dir():
            node.commands.run("cp", "--archive", f"{source}/.", str(target), most_s=LONGEST_COPY_S)
    node.commands.run("sync", "--file-system", str(target), most_s=LONGEST_COPY_S)


def switch_volumes(node: Node, who: str, names: Sequence[str], inventory: str, disks: Sequence[str]) -> None:
    """Commit an edit: set the old volumes' files aside, forget their records, and install the new inventory. The replicator
    is stopped meanwhile. Nothing happens unless the units are held."""
    with lock_node(node, who):
        journal = read_journal(node) or EditJournal()
        volumes_folder = node.locate(VOLUMES_ROOT)
        if journal.stage not in ("held", "switching"):
            return
        _write_journal(node, replace(journal, stage="switching", made=()))
        has_replicator = _stop_unit(node, REPLICATOR)
        for serial in disks:
            with mount_temporarily(node, find_disk_device(node, serial), "noatime") as disk:
                _set_aside(node, disk, names)
        if volumes_folder.is_dir():
            _set_aside(node, volumes_folder, names)
        for path in (RECORDS, REMOVED_VOLUMES_FILE):
            if (records := read_json_note(node, path)).keys() & set(names):
                write_json_note(node, path, {name: value for name, value in records.items() if name not in names})
        if node.locate(INVENTORY).exists():  # with the old one, the replicator would make the old files again
            put_file(node.locate(INVENTORY), inventory.encode(), 0o644)
        _write_journal(node, replace(journal, stage="switched", made=()))
        if has_replicator:
            node.commands.run("systemctl", "start", "--no-block", REPLICATOR)


def release_units(node: Node, who: str, enable: Sequence[str]) -> None:
    """End an edit: delete its journal and drop-ins, so that the units may start again, and enable the requested ones. If the
    switch has not begun, the copies are deleted too."""
    with lock_node(node, who):
        journal = read_journal(node) or EditJournal()
        _delete_copies(node, journal)
        for unit in journal.units:
            drop_in = node.locate(DROP_IN.format(unit))
            drop_in.unlink(missing_ok=True)
            if drop_in.parent.is_dir() and not has_files(drop_in.parent):
                drop_in.parent.rmdir()
        for unit in enable:
            node.commands.run("systemctl", "enable", unit)
        node.locate(JOURNAL).unlink(missing_ok=True)
        node.commands.run("sync")
        node.commands.run("systemctl", "daemon-reload")


def _write_journal(node: Node, journal: EditJournal) -> None:
    write_json_note(node, JOURNAL, to_plain(journal))


def _stop_unit(node: Node, unit: str) -> bool:
    """Stop a systemd unit if the node has it, and return whether it has."""
    exists = "LoadState=not-found" not in node.commands.run("systemctl", "show", "--property=LoadState", unit)
    if exists:
        node.commands.run("systemctl", "stop", unit)
    return exists


def _delete_copies(node: Node, journal: EditJournal) -> None:
    """Empty the folders into which the journal's edit has copied data. They were empty before, and the originals are
    untouched."""
    for folder in map(node.locate, journal.made):
        for file in folder.iterdir() if folder.is_dir() else ():
            if file.is_symlink() or not file.is_dir():
                file.unlink()
            elif file.name != "lost+found":
                shutil.rmtree(file)


@contextmanager
def _open_source(node: Node, job: DataCopy) -> Iterator[Path]:
    """Provide the directory with the data that a copy job reads. A volume on the card or on a disk is mounted during the
    block."""
    if not job.kind:
        yield node.locate(job.path)
    elif node.locate(f"{VOLUMES_ROOT}/{job.name}.{job.kind}").exists() or not job.disk:
        with open_volume_data(node, node.locate(VOLUMES_ROOT), job.name, job.kind) as folder:
            yield folder
    else:
        with (
            mount_temporarily(node, find_disk_device(node, job.disk), "noatime") as disk,
            open_volume_data(node, disk, job.name, job.kind) as folder,
        ):
            yield folder


def _set_aside(node: Node, volumes_folder: Path, names: Sequence[str]) -> None:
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
