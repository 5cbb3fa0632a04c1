"""Disks for volumes: which ones the node has, what is on them, and how one is formatted.

Formatting erases the whole disk. So a disk that anything uses is refused, and the content is compared with what the user
saw when they agreed: meanwhile another disk may have come in its place. The kernel knows more uses of a disk than lsblk,
such as mounts in containers: an exclusive opening fails while there is one (man 2 open, O_EXCL).
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.step_context import StepContext
from picluster.provision.steps import Step

Entry = dict[str, Any]
COLUMNS = "PATH,TYPE,RO,SIZE,VENDOR,MODEL,SERIAL,FSUSED,MOUNTPOINT"
"""The columns to ask of lsblk, which older versions have too. Without the column NAME, it lists partitions below their disk
only with `--tree`."""
LABEL = "picluster-"
"""Begins the label of our file system; the serial number follows (`picluster.core.model.containers.disk_label`)."""
TABLES = ("dos", "gpt", "PMBR", "mac", "sun", "bsd", "atari")
"""libblkid's names of partition tables."""
SECTORS = "--sectorsize=4096"
"""The option for a sector size that every Pi can mount. Before btrfs-progs 6.7 the default is the size of a page, which is
16K on a Pi 5."""
PROBING_S = 5.0
SWAP = "[SWAP]"
SYSTEM = ("/", "/boot", "/boot/firmware", "/home", "/usr", "/var")
PROBED_BYTES = 1 << 20
"""A disk without a known content is taken for empty if so many bytes are zero."""


def inspect_disks(node: Node, serials: list[str]) -> list[Entry]:
    """Return the fields of `DiskFact` for all disks with a serial number. Only the content of those in `serials` is
    examined."""
    output = node.commands.ask("lsblk", "--json", "--tree", "--bytes", "--output", COLUMNS)
    devices = json.loads(output)["blockdevices"] if output else []
    disks = [device for device in devices if device["type"] == "disk" and _read_column(device, "serial")]
    return [_inspect_disk(node, disk, with_content=_read_column(disk, "serial") in serials) for disk in disks]


@frozen_dataclass
class FormatDisk(Step):
    """Erase a disk and make a btrfs file system for volumes on it, unless it has one. Fails if the disk is in use."""

    serial: str
    content: str
    """What the disk contained when the user agreed, which it must still contain."""

    def apply(self, context: StepContext) -> bool:
        commands = context.node.commands
        matches = [disk for disk in inspect_disks(context.node, [self.serial]) if disk["serial"] == self.serial]
        if len(matches) != 1:
            raise Failure(f"{len(matches) or 'no'} disks have the serial number {self.serial}, expected one")
        [disk] = matches
        if disk["ready"]:
            return False
        name = f"the disk {self.serial} ({disk['about']})"
        if disk["refusal"]:
            raise Failure(f"{name} was not formatted: {disk['refusal']}")
        if disk["content"] != self.content:
            present_content = disk["content"] or "nothing"
            agreed_content = self.content or "nothing"
            raise Failure(
                f"{name} was not formatted: it contains {present_content}, but contained {agreed_content} "
                "when you confirmed. Run this again"
            )
        try:
            os.close(os.open(context.node.locate(disk["path"]), os.O_RDWR | os.O_EXCL))
        except OSError as error:
            raise Failure(f"{name} was not formatted: it is in use or cannot be written ({error.strerror})") from error
        # Partitions first. Otherwise the kernel keeps them, and a line in /etc/fstab could mount one inside the new data.
        commands.run("wipefs", "--quiet", "--all", "--force", *reversed(disk["devices"]))
        if len(disk["devices"]) > 1:
            _forget_partitions(context.node, disk["path"])
        commands.run("mkfs.btrfs", "--quiet", "--force", SECTORS, f"--label={LABEL}{self.serial}", disk["path"])
        commands.ask("udevadm", "settle")
        return True


def _forget_partitions(node: Node, path: str) -> None:
    """Make the kernel drop a disk's partitions. This is retried for some seconds, since the kernel keeps a partition while
    udev or blkid has it open. Raises Failure."""
    deadline_s = time.monotonic() + PROBING_S
    while time.monotonic() < deadline_s:
        with suppress(Failure):
            node.commands.run("partx", "--delete", path)
            return
        time.sleep(0.1)
    node.commands.run("partx", "--delete", path)


def _inspect_disk(node: Node, disk: Entry, *, with_content: bool) -> Entry:
    """Return the serial number, path, model and size of a disk that lsblk has listed. `with_content` adds what is on it,
    whether picluster has formatted it, and any reason not to format it."""
    serial = _read_column(disk, "serial")
    model = " ".join(f"{_read_column(disk, 'vendor')} {_read_column(disk, 'model')}".split())
    fact = {
        "serial": serial,
        "path": disk["path"],
        "about": f"{model or 'unknown model'}, {format_disk_size(int(disk['size'] or 0))}",
    }
    if not with_content:
        return fact
    paths = [entry["path"] for entry in _walk_devices(disk)]
    output = node.commands.ask("wipefs", "--json", *paths)
    if output is None:
        return {**fact, "refusal": "its content cannot be read"}
    signatures = json.loads(output or "{}").get("signatures", [])
    our_signature = {"type": "btrfs", "label": f"{LABEL}{serial}"}
    is_ready = any(our_signature.items() <= signature.items() and _is_on_device(signature, disk) for signature in signatures)
    content = describe_disk_content(disk, signatures, lambda path: _read_used_bytes(node, path)) or _describe_raw_content(
        node, disk["path"]
    )
    return {**fact, "ready": is_ready, "content": content, "refusal": explain_format_refusal(disk), "devices": paths}


def explain_format_refusal(disk: Entry) -> str:
    """Return why a disk must not be formatted, or an empty string if it may be. `disk` is lsblk's entry, with all that is on
    it."""
    for entry in _walk_devices(disk):
        mount_point = entry.get("mountpoint")
        if mount_point == SWAP:
            return f"this node swaps to {entry['path']}"
        if mount_point in SYSTEM:
            return f"this node runs from it ({mount_point})"
        if mount_point:
            return f"it is mounted at {mount_point}. If nothing needs it there: umount {entry['path']}"
        for child in entry.get("children") or ():
            if child["type"] != "part":
                return f"{entry['path']} is in use by {child['path']} ({child['type']})"
    if not int(disk["size"] or 0):
        return "it has no medium"
    return "it is write-protected" if disk["ro"] in (True, 1, "1") else ""


def describe_disk_content(disk: Entry, signatures: list[Entry], measure_used_bytes: Callable[[str], int]) -> str:
    """Describe what is on a disk, such as `ext4 “photos”, 500 GB, 320 GB used`, or return an empty string if nothing is
    recognised.

    `signatures` are those that wipefs finds. `measure_used_bytes` returns the used bytes of a file system, or 0 if they are
    not known.
    """
    descriptions = []
    for entry in _walk_devices(disk):
        kinds = {signature["type"]: signature.get("label") for signature in signatures if _is_on_device(signature, entry)}
        if not kinds and entry["type"] == "part":
            descriptions.append(f"a partition with unknown content, {format_disk_size(int(entry['size'] or 0))}")
        for kind, label in kinds.items():
            if kind not in TABLES:
                used_bytes = int(entry.get("fsused") or 0) or measure_used_bytes(entry["path"])
                name = f"{kind} “{_remove_unprintable(label)}”" if label else kind
                usage = f", {format_disk_size(used_bytes)} used" if used_bytes else ""
                descriptions.append(f"{name}, {format_disk_size(int(entry['size'] or 0))}{usage}")
    return "; ".join(descriptions) or ("a partition table" if signatures else "")


def format_disk_size(size_bytes: int) -> str:
    """Return a number of bytes as a text such as `500 GB`."""
    for unit, name in ((10**12, "TB"), (10**9, "GB")):
        if size_bytes >= unit:
            return f"{size_bytes / unit:.{1 if size_bytes < 10 * unit else 0}f} {name}"
    return f"{size_bytes // 10**6} MB"


def _read_used_bytes(node: Node, path: str) -> int:
    """Return the used bytes of an ext2, ext3 or ext4 file system from its superblock, or 0 for other file systems."""
    output = node.commands.ask("dumpe2fs", "-h", path) or ""
    superblock = dict(line.split(":", 1) for line in output.splitlines() if ":" in line)
    with suppress(LookupError, ValueError):
        return (int(superblock["Block count"]) - int(superblock["Free blocks"])) * int(superblock["Block size"])
    return 0


def _describe_raw_content(node: Node, path: str) -> str:
    """Return an empty string if the first mebibyte of a disk is all zeros, and otherwise `unknown content` or `unreadable
    content`."""
    try:
        with node.locate(path).open("rb") as disk:
            return "unknown content" if any(disk.read(PROBED_BYTES)) else ""
    except OSError:
        return "unreadable content"


def _is_on_device(signature: Entry, entry: Entry) -> bool:
    """Return whether a signature that wipefs has found is on the device of this lsblk entry."""
    return bool(signature["device"].rpartition("/")[2] == entry["path"].rpartition("/")[2])


def _walk_devices(entry: Entry) -> Iterator[Entry]:
    yield entry
    for child in entry.get("children") or ():
        yield from _walk_devices(child)


def _read_column(entry: Entry, key: str) -> str:
    """Return a column of an lsblk entry as trimmed, printable text, which is empty if the column is missing."""
    return _remove_unprintable(entry.get(key) or "").strip()


def _remove_unprintable(text: str) -> str:
    return "".join(character for character in text if character.isprintable())
