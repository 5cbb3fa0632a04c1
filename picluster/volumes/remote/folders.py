"""The marks of folders, and this node's note of the folders that have had data.

`picluster.volumes.rules.uncopied_folders` has their meaning.
"""

from __future__ import annotations

import json
import os
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from picluster.core.model.serialization import from_plain, to_plain
from picluster.provision.remote.manifest import ensure_state_directory
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.places import (
    has_files,
    list_fstab_mounts,
    read_json_note,
    read_mount_table,
    write_json_note,
)
from picluster.volumes.remote.copies import read_attribute
from picluster.volumes.rules.data_marks import Folder, FolderNeed

MARK = "user.picluster.folder"
"""An extended attribute (man 7 xattr). A file would keep PostgreSQL from taking the folder."""
WRITER = "trusted.picluster.update"
NEEDS = f"{STATE}/needs.json"
"""The file that notes which folders have had data. It has this node's under `own` by path, and those of `others` by node and
path."""
IN_MEMORY = ("tmpfs", "ramfs")
NETWORK_FILE_SYSTEMS = ("nfs", "cifs", "smb", "fuse", "ceph", "autofs")
MOST_REPLACED = 8


def inspect_folder(node: Node, path: str) -> Folder:
    """Raises OSError."""
    is_filled = has_files(node.locate(path))  # first, since that may mount it
    mount = _find_mount(node, path)[0]
    was_used = bool(read_writer_mark(node.locate(path)))
    mark = from_plain(Folder, read_folder_mark(node.locate(path)))
    return replace(mark, mount=mount, is_filled=is_filled, was_used=was_used)


def read_writer_mark(folder: Path) -> str:
    """Return the mark of the version that wrote the folder's data, or an empty string
    (`picluster.volumes.system.data_versions`). Raises OSError."""
    return read_attribute(folder, WRITER).decode(errors="replace")


def read_folder_mark(folder: Path) -> dict[str, Any]:
    """Return the identity mark in a folder's extended attribute, which is empty if it has none. Raises OSError if that
    cannot be found out."""
    try:
        return dict(json.loads(read_attribute(folder, MARK)))
    except (ValueError, TypeError):
        return {}


def write_folder_mark(folder: Path, mark: dict[str, Any]) -> None:
    """Store an identity mark in the folder's extended attribute, and sync it to the disk. Raises OSError."""
    os.setxattr(folder, MARK, json.dumps(mark).encode())
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)  # before the note that demands it
    finally:
        os.close(descriptor)


def claim_folder(node: Node, path: str, *, anew: bool = False, identity: str = "") -> None:
    """Record that what is at this path is the volume's data: give the folder an identity mark, and note it on this node.

    A folder that is already noted, missing, in memory or on an unplugged disk is left alone. With `anew`, the folder takes
    the place of the noted data, under `identity` or a new one. Raises OSError or Failure.
    """
    with _edit_needs(node) as needs:
        local_needs = needs.setdefault("own", {})
        folder = node.locate(path)
        mount, file_system = _find_mount(node, path)
        mark = read_folder_mark(folder)
        is_unplugged = any(_is_within(path, other) and len(other) > len(mount) for other in list_fstab_mounts(node))
        if (path in local_needs and not anew) or (
            (file_system in IN_MEMORY or is_unplugged or not folder.is_dir()) and not anew
        ):
            return
        if (anew or not mark) and not file_system.startswith(NETWORK_FILE_SYSTEMS):
            earlier_identities = (*mark.get("replaced", ()), mark.get("identity"), local_needs.get(path, {}).get("identity"))
            new_mark = {"position": "1-1", **mark, "identity": identity or os.urandom(8).hex()}
            new_mark["replaced"] = [old for old in dict.fromkeys(earlier_identities) if old and old != new_mark["identity"]][
                -MOST_REPLACED:
            ]
            folder.mkdir(parents=True, exist_ok=True)
            with suppress(OSError):  # such as exFAT: then the mount point stands for it
                write_folder_mark(folder, new_mark)
        local_needs[path] = {"identity": read_folder_mark(folder).get("identity", f"on:{mount}"), "mount": mount}
        if local_needs[path]["identity"] == "on:/" or file_system in IN_MEMORY:
            del local_needs[path]


def advance_folder_position(node: Node, path: str, position: str) -> None:
    """Write a new position, which counts backups, into a marked folder, and note it as the oldest that this node accepts.
    Raises OSError or Failure."""
    write_folder_mark(node.locate(path), {**read_folder_mark(node.locate(path)), "position": position})
    with _edit_needs(node) as needs:
        needs.get("own", {}).get(path, {})["floor"] = position


def store_needs(
    node: Node, own: Mapping[str, FolderNeed], others: Mapping[str, Mapping[str, FolderNeed]], paths: Collection[str]
) -> None:
    """Store the controller's list of the folders that have had data. Of its own, the node keeps only those at `paths`.
    What it has noted by itself meanwhile stays."""
    with _edit_needs(node) as needs:
        confirmed_needs = {path: need for path, need in needs.get("own", {}).items() if not need.get("is_guess")}
        local_needs = {**own, **confirmed_needs}
        needs.update(
            own=to_plain({path: local_needs[path] for path in local_needs if path in paths}), others=to_plain(others)
        )


def forget_folder(node: Node, path: str) -> None:
    """Remove the notes that this folder has had data, so that a volume there may begin empty. Call this after its data was
    deleted on all nodes."""
    with _edit_needs(node) as needs:
        for needs_by_path in (needs.get("own", {}), *needs.get("others", {}).values()):
            needs_by_path.pop(path, None)


@contextmanager
def _edit_needs(node: Node) -> Iterator[dict[str, Any]]:
    """Provide the notes on the folders that have had data, and write them back if the block changes them. They are locked
    meanwhile, since several services may start at once."""
    lock = os.open(ensure_state_directory(node, "stamps"), os.O_RDONLY)
    try:
        import fcntl  # noqa: PLC0415  Windows lacks it

        fcntl.flock(lock, fcntl.LOCK_EX)
        needs = read_json_note(node, NEEDS)
        before = json.dumps(needs)
        yield needs
        if json.dumps(needs) != before:
            write_json_note(node, NEEDS, needs)
    finally:
        os.close(lock)


def _find_mount(node: Node, path: str) -> tuple[str, str]:
    """Return the mount point that contains the path, and the type of its file system."""
    real_path = os.path.realpath(path) if node.locate(path) == Path(path) else path
    file_systems = {
        mount_point: mount.kind
        for mount_point, mount in read_mount_table(node).items()
        if _is_within(real_path, mount_point)
    }
    mount_point = max(file_systems, key=len, default="/")
    return mount_point, file_systems.get(mount_point, "")


def _is_within(path: str, folder: str) -> bool:
    """Return whether the path is the folder itself or lies below it."""
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")
