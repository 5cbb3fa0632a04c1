"""Where a node has its volumes and its notes about them, and how these are read."""

from __future__ import annotations

import json
import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from picluster.provision.remote.failure import Failure
from picluster.provision.remote.manifest import private
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.steps.files import put_file

INVENTORY = "/etc/picluster/cluster.toml"
PLACE = "/var/lib/picluster-volumes"
RECORDS = f"{PLACE}/records.json"
JOURNAL = f"{STATE}/edit.json"
UNDONE = f"{STATE}/undone-updates.json"
LEFT = f"{STATE}/left-volumes.json"


def read(node: Node, path: str) -> dict[str, Any]:
    """A JSON file; empty if it is missing. Raises Failure if it is damaged, so that it never looks like a new one."""
    try:
        return dict(json.loads(node.at(path).read_bytes()))
    except FileNotFoundError:
        return {}
    except (OSError, TypeError, ValueError) as error:
        raise Failure(f"{path} cannot be read ({error}). Check the card: dmesg") from error


def write(node: Node, path: str, value: object) -> None:
    private(node, "stamps")  # makes the folder above it, too
    put_file(node.at(path), json.dumps(value).encode(), 0o644)


def has_files(folder: Path) -> bool:
    """A new ext4 counts as empty."""
    return folder.is_dir() and any(file.name != "lost+found" for file in folder.iterdir())


def within(top: Path, folder: str) -> Path:
    """A folder of a volume. Raises Failure if a link leads elsewhere, which a container can make."""
    place = top / folder.lstrip("/")
    if place.resolve() != top.resolve() / folder.lstrip("/"):
        raise Failure(f"{folder} in its volume is a link, or below one")
    return place


def mount_table(node: Node) -> dict[str, list[str]]:
    """By mount point, the words of its last line (man 5 proc_pid_mountinfo)."""
    lines = (line.split() for line in node.text("/proc/self/mountinfo").splitlines())
    return {_unescaped(words[4]): words for words in lines}


def mounts(node: Node) -> dict[str, bool]:
    """By mount point, whether it has a volume of picluster."""
    table = mount_table(node)
    devices = {words[2] for point, words in table.items() if point.startswith(f"{PLACE}/") and "btrfs" in words}
    return {point: words[2] in devices or words[-2].startswith("/dev/drbd") for point, words in table.items()}


def planned_mounts(node: Node) -> list[str]:
    """A disk in /etc/fstab may be unplugged just now."""
    lines = (line.split() for line in node.text("/etc/fstab").splitlines())
    return [_unescaped(words[1]).rstrip("/") for words in lines if len(words) > 2 and not words[0].startswith("#")]


def disk_device(node: Node, serial: str) -> str:
    device = (node.commands.ask("findfs", f"LABEL=picluster-{serial}") or "").strip()
    if not device:
        raise Failure(f"its disk {serial} is not connected")
    return device


@contextmanager
def mounted_for_now(node: Node, device: str, options: str, *more: str) -> Iterator[Path]:
    place = Path(tempfile.mkdtemp(prefix="picluster-edit-", dir=node.at("/run")))
    try:
        node.commands.run("mount", "-o", options, *more, device, str(place))
        try:
            yield place
        finally:
            node.commands.run("umount", str(place))
    finally:
        place.rmdir()


def _unescaped(path: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), path)
