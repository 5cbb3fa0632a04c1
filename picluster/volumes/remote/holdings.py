"""Reports what a node has of volumes: its inventory, their files, the voter's records, and what is at their paths."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import KW_ONLY, field, replace
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain
from picluster.core.node_stores import STORES, Fate
from picluster.provision.remote.commands import CommandFailed
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import (
    APPLIED_SETTINGS_FILE,
    INVENTORY,
    JOURNAL,
    NEW_VOLUMES_FOLDER,
    RECORDS,
    REMOVED_VOLUMES_FILE,
    UNDONE_UPDATES_FILE,
    VOLUMES_ROOT,
    Document,
    classify_mounts,
    find_disk_device,
    has_files,
    list_files,
    list_fstab_mounts,
    mount_temporarily,
    read_json_note,
)
from picluster.provision.remote.steps.stores import find_paths
from picluster.volumes.remote.awaited_restores import list_awaiting_services
from picluster.volumes.remote.copies import find_newest_data, read_attribute
from picluster.volumes.remote.earlier_images import list_earlier_images
from picluster.volumes.remote.folders import NEEDS, inspect_folder
from picluster.volumes.rules.data_marks import DataStamp, Folder, FolderNeed

ORDERS = "/var/lib/picluster-orders/service-orders"
VALUES_FILE = ".picluster-values.json"
"""`picluster.core.private_values` describes it."""
LINEAGE = "user.picluster.lineage"
OWN_SIZE = "user.picluster.own-size"
EXT4_MAGIC = b"\x53\xef"
EXT4_MAGIC_AT = 1080
SMALLEST_BYTES = 150_000_000
"""No volume reserves less, so a file with fewer blocks was trimmed or copied, and they say nothing."""
MEASURE_S = 120.0
"""The time for measuring all folders of a request."""
VANISHED = "No such file"


@frozen_dataclass
class EditJournal:
    """The file in which a node keeps an edit until it is complete."""

    stage: str = ""
    units: tuple[str, ...] = ()
    made: tuple[str, ...] = ()
    edit: Document = None


@frozen_dataclass
class NodeData:
    """What a node finds of its volumes, its folders and any unfinished edit."""

    _: KW_ONLY
    files: Mapping[str, int] = field(default_factory=dict)
    """The sizes in MB of the volumes on its card, by names such as `home.btrfs`."""
    mounts: tuple[str, ...] = ()
    """Mount points that are not picluster's."""
    filled: Mapping[str, int] = field(default_factory=dict)
    """Bytes in those of the requested directories that are not empty. For those in `unmeasured`, it is an upper limit."""
    free: Mapping[str, int] = field(default_factory=dict)
    """The free bytes at each measured path."""
    stage: str = ""
    """How far the journal's edit has come on this node: `held`, `switching` or `switched`."""
    made: tuple[str, ...] = ()
    """Directories that have nothing but a copy made for that edit."""
    copies: Mapping[str, DataStamp] = field(default_factory=dict)
    """The newest data that the node has ready, by copied volume."""
    disks: Mapping[str, Mapping[str, DataStamp]] = field(default_factory=dict)
    """The newest data on each requested disk that is connected, by serial number and volume."""
    folders: Mapping[str, Folder] = field(default_factory=dict)
    needs: Mapping[str, FolderNeed] | None = None
    """The data that the node's own folders must have, by path. None if it has noted nothing yet."""
    others_needs: Mapping[str, Mapping[str, FolderNeed]] = field(default_factory=dict)
    """The data that the folders of other nodes must have, by node and path."""
    awaited: tuple[str, ...] = ()
    """The services that `recover` holds back here."""
    text: str = ""
    """The text of the installed inventory."""
    installed_s: float = 0.0
    """The time at which the node got its inventory."""
    earlier_images: frozenset[str] = frozenset()
    """The images that count as earlier versions (`picluster.volumes.remote.earlier_images`)."""
    undone: Mapping[str, list[str]] = field(default_factory=dict)
    """The section of the inventory whose update has failed, and the section that still runs, by service."""
    containers: tuple[str, ...] = ()
    """The services whose containers run."""
    new_volumes: tuple[str, ...] = ()
    """The volumes that were added while another node was off, sorted (`picluster.controller.edits.lost_majority`)."""
    unmeasured: tuple[str, ...] = ()
    """The directories whose size is unknown, so that all data on their file system counts."""
    unreadable: tuple[str, ...] = ()
    """The copied volumes of which it is unknown what data the node has, after a read error."""
    values: Mapping[str, tuple[float, str]] = field(default_factory=dict, repr=False)
    """The time and the text of each container's file of private values."""


@frozen_dataclass
class HoldingsReport:
    """The findings of a node, and the stored forms that only the controller reads."""

    found: NodeData
    records: Mapping[str, Document]
    left: Mapping[str, Document]
    journal: EditJournal | None
    orders: str
    applied: str
    stores: Sequence[str]


def report_holdings(
    node: Node, paths: Sequence[str] = (), folders: Sequence[str] = (), disks: Sequence[str] = ()
) -> HoldingsReport:
    """`paths` are measured, `folders` are the paths of volumes without copies, and `disks` are serial numbers."""
    try:
        journal = read_journal(node)
        report = HoldingsReport(
            _find_data(node, paths, folders, journal or EditJournal()),
            records=read_json_note(node, RECORDS),
            left=read_json_note(node, REMOVED_VOLUMES_FILE),
            journal=journal,
            orders=node.read_text(ORDERS),
            applied=node.read_text(APPLIED_SETTINGS_FILE),
            stores=_list_stored_data(node),
        )
    except OSError as error:
        raise Failure(f"{error.filename} cannot be read ({error.strerror}). Check its disk: dmesg") from error
    copies_by_disk = {}
    unreadable = report.found.unreadable
    for serial in disks:
        with suppress(Failure), mount_temporarily(node, find_disk_device(node, serial), "noatime") as disk:  # else unknown
            copies_by_disk[serial], names = _list_copies(disk)
            unreadable += tuple(names)
    return replace(report, found=replace(report.found, disks=copies_by_disk, unreadable=unreadable))


def read_journal(node: Node) -> EditJournal | None:
    stored = read_json_note(node, JOURNAL)
    return from_plain(EditJournal, stored) if stored else None


def _find_data(node: Node, paths: Sequence[str], folders: Sequence[str], journal: EditJournal) -> NodeData:
    """Look at everything but the disks of volumes. Raises OSError or Failure."""
    copies, unreadable = _list_copies(node.locate(VOLUMES_ROOT))
    deadline_s = time.monotonic() + MEASURE_S
    sizes = {
        path: _measure_used_bytes(node, path, max(1.0, deadline_s - time.monotonic()))
        for path in paths
        if has_files(node.locate(path))
    }
    files = [file for kind in ("btrfs", "drbd") for file in _list_folder(node.locate(VOLUMES_ROOT), f".{kind}")]
    needs = read_json_note(node, NEEDS)
    return NodeData(
        text=node.read_text(INVENTORY),
        installed_s=node.locate(INVENTORY).stat().st_mtime if node.locate(INVENTORY).exists() else 0.0,
        files={file.name: round(_measure_reserved_bytes(file) / 1_000_000) for file in files},
        copies=copies,
        unreadable=tuple(unreadable),
        needs=from_plain(dict[str, FolderNeed], needs.get("own", {})) if needs else None,
        others_needs=from_plain(dict[str, dict[str, FolderNeed]], needs.get("others", {})),
        awaited=tuple(list_awaiting_services(node)),
        earlier_images=frozenset(list_earlier_images(node)),
        undone=read_json_note(node, UNDONE_UPDATES_FILE),
        containers=tuple(file.suffix[1:] for file in node.locate("/run").glob("picluster-container.*")),
        values={
            folder.name: (file.stat().st_mtime, file.read_text(encoding="utf-8", errors="replace"))
            for folder in _list_folder(node.state_path("mounts"))
            if (file := folder / VALUES_FILE).exists()
        },
        new_volumes=tuple(file.name for file in _list_folder(node.state_path(NEW_VOLUMES_FOLDER))),
        stage=journal.stage,
        made=journal.made,
        mounts=(*(path for path, is_ours in classify_mounts(node).items() if not is_ours), *list_fstab_mounts(node)),
        filled={path: _measure_file_system(node, path) if size is None else size for path, size in sizes.items()},
        unmeasured=tuple(path for path, size in sizes.items() if size is None),
        free={path: _measure_free_bytes(node, path) for path in (VOLUMES_ROOT, *paths)},
        folders={path: inspect_folder(node, path) for path in folders},
    )


def _list_stored_data(node: Node) -> list[str]:
    """Return the files and folders with content in the stores that may have only copies."""
    patterns = (store.pattern for store in STORES if store.fate in (Fate.DATA, Fate.KEPT))
    paths = (path for pattern in patterns for path in find_paths(node, pattern) if path.is_file() or any(list_files(path)))
    return [f"/{path.relative_to(node.locate('/'))}" for path in paths]


def _measure_reserved_bytes(file: Path) -> int:
    """Return the space that a volume has for its app, as `picluster.volumes.system.reserved_files` counts it."""
    with suppress(ValueError):
        return int(read_attribute(file, OWN_SIZE))
    status = file.stat()
    blocks_bytes = status.st_blocks * 512
    is_growing = file.suffix == ".btrfs" and SMALLEST_BYTES <= blocks_bytes < status.st_size
    return blocks_bytes if is_growing else status.st_size


def _has_file_system(file: Path) -> bool:
    """Return whether the image file of a mirror contains an ext4 file system, and so has ever got data."""
    with suppress(FileNotFoundError), file.open("rb") as opened:
        opened.seek(EXT4_MAGIC_AT)
        return opened.read(len(EXT4_MAGIC)) == EXT4_MAGIC
    return False


def _list_copies(folder: Path) -> tuple[dict[str, DataStamp], list[str]]:
    """Return the position, time and identity of each volume with data in this folder, by name. A
    mirror's stamp is empty. Also return the names of the volumes that cannot be read."""
    copies = {file.stem: DataStamp() for file in _list_folder(folder, ".drbd") if _has_file_system(file)}
    unreadable = []
    for top in _list_folder(folder):
        try:
            newest = find_newest_data(top, applies=False)
            if newest.position:
                lineage = read_attribute(top, LINEAGE)
                identity = json.loads(lineage)["identity"] if lineage else ""
                copies[top.name] = DataStamp(identity, newest.position, newest.time_s)
        except NotADirectoryError:
            continue
        except OSError:  # such as a disk that was unplugged
            unreadable.append(top.name)
    return copies, unreadable


def _list_folder(folder: Path, suffix: str = "") -> list[Path]:
    """Unlike `Path.glob`, this raises OSError if the folder exists and cannot be read."""
    with suppress(FileNotFoundError):
        return sorted(path for path in folder.iterdir() if path.name.endswith(suffix))
    return []


def _measure_used_bytes(node: Node, path: str, most_s: float = MEASURE_S) -> int | None:
    """Return the disk usage of a folder by `du`, or None if that takes too long, or cannot read all of it."""
    lines: Sequence[str]
    try:
        lines = node.commands.run("du", "-sxk", f"{node.locate(path)}/", most_s=most_s)
    except CommandFailed as failure:  # du also fails if the app deletes a file meanwhile, but has counted all others
        lines = failure.lines
        if not all(VANISHED in line for line in lines[:-1]):
            return None
    totals = (line.partition("\t")[0] for line in lines)
    return next((int(total) * 1024 for total in totals if total.isdecimal()), None)


def _measure_file_system(node: Node, path: str) -> int:
    """Return the used bytes of the whole file system that the folder is on."""
    status = os.statvfs(node.locate(path))
    return (status.f_blocks - status.f_bfree) * status.f_frsize


def _measure_free_bytes(node: Node, path: str) -> int:
    """Return the free bytes of the file system that this path is on once any volume there is unmounted. The path need not
    exist."""
    start = node.locate(path).parent if classify_mounts(node).get(path) else node.locate(path)
    status = os.statvfs(next(folder for folder in (start, *start.parents) if folder.exists()))
    return status.f_bavail * status.f_frsize
