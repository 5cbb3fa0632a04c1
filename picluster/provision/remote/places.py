"""Where a node has its volumes and its notes about them, and how these are read."""

from __future__ import annotations

import json
import os
import stat
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, TypeAlias

from picluster.core.mount_table import OWN_MOUNTS, MountEntry, parse_mounts, unescape_path
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.manifest import ensure_state_directory
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.steps.files import put_file

INVENTORY = "/etc/picluster/cluster.toml"
VOLUMES_ROOT = "/var/lib/picluster-volumes"
RECORDS = f"{VOLUMES_ROOT}/records.json"
SET_ASIDE = "_set-aside"
JOURNAL = f"{STATE}/edit.json"
UNDONE_UPDATES_FILE = f"{STATE}/undone-updates.json"
APPLIED_SETTINGS_FILE = f"{STATE}/applied.json"
NEW_VOLUMES_FOLDER = "new-volumes"
OTHER_NAMES_FOLDER = "other-names"
"""`picluster.runtime.system.layers.placement` describes its files."""
REMOVED_VOLUMES_FILE = f"{STATE}/left-volumes.json"
Document: TypeAlias = Any
"""JSON that a node only stores and hands back. The controller knows its form."""


def read_json_note(node: Node, path: str) -> dict[str, Any]:
    """Return the object in a JSON file, or an empty one if the file is missing. Raises Failure if it is damaged, so that it
    never looks like a new one."""
    try:
        return dict(json.loads(node.locate(path).read_bytes()))
    except FileNotFoundError:
        return {}
    except (OSError, TypeError, ValueError) as error:
        raise Failure(
            f"{path} cannot be read ({error}). Check the card: dmesg. If the file is damaged, delete it"
        ) from error


def write_json_note(node: Node, path: str, value: object) -> None:
    """Write a value to a JSON file on the node atomically."""
    ensure_state_directory(node, "stamps")  # makes the folder above it, too
    put_file(node.locate(path), json.dumps(value).encode(), 0o644)


def has_files(folder: Path) -> bool:
    """Return whether the folder exists and contains anything but the `lost+found` of a new ext4. Raises OSError."""
    try:
        return any(file.name != "lost+found" for file in folder.iterdir())
    except (FileNotFoundError, NotADirectoryError):
        return False


def list_files(files: Path) -> Iterator[tuple[str, os.stat_result]]:
    """Yield each file that has any content, by its path below the folder `files`. No link is followed."""
    for folder, _, names in os.walk(files):
        for name in names:
            with suppress(FileNotFoundError):
                status = Path(folder, name).lstat()
                if status.st_size and stat.S_ISREG(status.st_mode):
                    yield f"{folder[len(str(files)) :]}/{name}", status


def locate_in_volume(top: Path, folder: str) -> Path:
    """Return the path of a folder in the volume at `top`. Raises Failure if a link leads elsewhere, which a container can
    make."""
    path = top / folder.lstrip("/")
    if path.resolve() != top.resolve() / folder.lstrip("/"):
        raise Failure(f"{folder} in its volume is a symbolic link or is inside one")
    return path


def read_mount_table(node: Node) -> dict[str, MountEntry]:
    """Return the uppermost mount at each mount point."""
    return {mount.point: mount for mount in parse_mounts(node.read_text(OWN_MOUNTS))}


def classify_mounts(node: Node) -> dict[str, bool]:
    """Return, for each mount point, whether a volume of picluster is mounted there."""
    table = read_mount_table(node)
    devices = {
        mount.device for point, mount in table.items() if point.startswith(f"{VOLUMES_ROOT}/") and mount.kind == "btrfs"
    }
    return {point: mount.device in devices or mount.source.startswith("/dev/drbd") for point, mount in table.items()}


def list_fstab_mounts(node: Node) -> list[str]:
    """Return the mount points in /etc/fstab, including those whose disk is unplugged just now."""
    lines = (line.split() for line in node.read_text("/etc/fstab").splitlines())
    return [unescape_path(fields[1]).rstrip("/") for fields in lines if len(fields) > 2 and not fields[0].startswith("#")]


def find_disk_device(node: Node, serial: str) -> str:
    """Return the device of picluster's file system on the disk with this serial number. Raises Failure if it is not
    connected."""
    device = (node.commands.ask("findfs", f"LABEL=picluster-{serial}") or "").strip()
    if not device:
        raise Failure(f"its disk {serial} is not connected")
    return device


@contextmanager
def mount_temporarily(node: Node, device: str, options: str, *arguments: str) -> Iterator[Path]:
    """Mount a device at a temporary directory during the block, and provide that directory. `arguments` are passed to
    `mount`."""
    mount_point = Path(tempfile.mkdtemp(prefix="picluster-edit-", dir=node.locate("/run")))
    try:
        node.commands.run("mount", "-o", options, *arguments, device, str(mount_point))
        try:
            yield mount_point
        finally:
            node.commands.run("umount", str(mount_point))
    finally:
        mount_point.rmdir()
