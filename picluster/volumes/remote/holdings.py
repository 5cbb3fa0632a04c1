"""Reports what a node has of volumes: its inventory, their files, the voter's records, and what is at their paths."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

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
    classify_mounts,
    find_disk_device,
    has_files,
    list_files,
    list_fstab_mounts,
    mount_temporarily,
    read_json_note,
)
from picluster.provision.remote.protocol import ControllerChannel
from picluster.provision.remote.steps.stores import find_paths
from picluster.volumes.remote import earlier_images, folders
from picluster.volumes.remote.copies import find_newest_data, read_attribute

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


def serve(channel: ControllerChannel, node: Node, request: dict[str, Any]) -> None:
    """Handle the request `holdings`: report what this node has of volumes. `paths` are measured, `folders` are volumes
    without copies, and `disks` are serial numbers."""
    try:
        holdings = collect_holdings(node, request.get("paths", []))
        holdings["folders"] = {path: folders.inspect_folder(node, path) for path in request.get("folders", ())}
    except OSError as error:
        raise Failure(f"{error.filename} cannot be read ({error.strerror}). Check its disk: dmesg") from error
    for serial in request.get("disks", ()):
        with (
            suppress(Failure),
            mount_temporarily(node, find_disk_device(node, serial), "noatime") as disk,
        ):  # else it is unknown
            holdings["disks"][serial], unreadable = _list_copies(disk)
            holdings["unreadable"] += unreadable
    channel.send("holdings", **holdings)


def collect_holdings(node: Node, paths: list[str]) -> dict[str, Any]:
    """Return this node's inventory, volume files, records and mounts, and the used and free space at `paths`, as the fields
    of `Holdings`. Raises OSError or Failure."""
    copies, unreadable = _list_copies(node.locate(VOLUMES_ROOT))
    deadline_s = time.monotonic() + MEASURE_S
    filled = {
        path: _measure_used_bytes(node, path, max(1.0, deadline_s - time.monotonic()))
        for path in paths
        if has_files(node.locate(path))
    }
    files = [file for kind in ("btrfs", "drbd") for file in _list_folder(node.locate(VOLUMES_ROOT), f".{kind}")]
    return {
        "inventory": node.read_text(INVENTORY),
        "installed_s": node.locate(INVENTORY).stat().st_mtime if node.locate(INVENTORY).exists() else 0.0,
        "files": {file.name: round(_measure_reserved_bytes(file) / 1_000_000) for file in files},
        "records": read_json_note(node, RECORDS),
        "copies": copies,
        "unreadable": unreadable,
        "disks": {},
        "needs": read_json_note(node, folders.NEEDS),
        "awaited": folders.list_awaiting_services(node),
        "earlier_images": earlier_images.list_earlier_images(node),
        "undone": read_json_note(node, UNDONE_UPDATES_FILE),
        "containers": [file.suffix[1:] for file in node.locate("/run").glob("picluster-container.*")],
        "values": {
            folder.name: [file.stat().st_mtime, file.read_text(encoding="utf-8", errors="replace")]
            for folder in _list_folder(node.state_path("mounts"))
            if (file := folder / VALUES_FILE).exists()
        },
        "orders": node.read_text(ORDERS),
        "applied": node.read_text(APPLIED_SETTINGS_FILE),
        "stores": _list_stored_data(node),
        "left": read_json_note(node, REMOVED_VOLUMES_FILE),
        "new_volumes": [file.name for file in _list_folder(node.state_path(NEW_VOLUMES_FOLDER))],
        "journal": read_json_note(node, JOURNAL),
        "mounts": [*(path for path, is_ours in classify_mounts(node).items() if not is_ours), *list_fstab_mounts(node)],
        "filled": filled,
        "unmeasured": {path: _measure_file_system(node, path) for path, size in filled.items() if size is None},
        "free": {path: _measure_free_bytes(node, path) for path in (VOLUMES_ROOT, *paths)},
    }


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


def _list_copies(folder: Path) -> tuple[dict[str, dict[str, Any]], list[str]]:
    """Return the position, time and identity of each volume with data in this folder, by name, as the fields of `Stamp`. A
    mirror's entry is empty. Also return the names of the volumes that cannot be read."""
    copies: dict[str, dict[str, Any]] = {file.stem: {} for file in _list_folder(folder, ".drbd") if _has_file_system(file)}
    unreadable = []
    for top in _list_folder(folder):
        try:
            newest = find_newest_data(top, applies=False)
            if newest.position:
                lineage = read_attribute(top, LINEAGE)
                identity = {"identity": json.loads(lineage)["identity"]} if lineage else {}
                copies[top.name] = {"position": newest.position, "time_s": newest.time_s, **identity}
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
