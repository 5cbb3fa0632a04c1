"""Decides which disks may be written, from lsblk's report of all disks, before any disk is opened.

Writing a card erases the whole disk, so a mistake costs data. Therefore each rule below is a reason to refuse a disk, and
only a disk that no rule refuses may be written. The rules are those of Raspberry Pi Imager (its drivelist_linux.cpp) and
more: Imager accepts every USB disk, even one with backups.

lsblk does not see every use of a disk, such as by ZFS or in another mount namespace. The kernel does:
`picluster.cards.system.block_devices` opens the disk exclusively (O_EXCL, man 2 open), which fails while the disk is in use.

`lsblk --json` (util-linux) is a tree: disks, their partitions, and the devices on top of them. Depending on the version, a
value is true or "1", 512 or "512", or null; `mountpoints` is a list that can contain null.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.readable_sizes import format_size
from picluster.errors import ImageError

COLUMNS = (
    *("NAME", "PATH", "KNAME", "MAJ:MIN", "TYPE", "SUBSYSTEMS", "TRAN", "RO", "RM", "SIZE"),
    *("FSTYPE", "LABEL", "UUID", "VENDOR", "MODEL", "SERIAL", "MOUNTPOINTS"),
)
"""The columns of lsblk that the rules need."""
SEQUENCE = "diskseq"
"""The kernel's number of a disk, or of a card in a reader. lsblk has it since 2.39; so it is read from sysfs."""
SMALLEST_CARD_BYTES = 3_500_000_000
"""No system for Pis fits on a smaller card. Cards that are sold as 4 GB have a little more."""
LARGEST_CARD_BYTES = 1_100_000_000_000
"""Anything larger than what is sold as 1 TB is a disk, and not a card."""
LARGE_DISK_BYTES = 300_000_000_000
"""A larger disk may only contain file systems that cards for Pis have."""
SYSTEM_MOUNT_POINTS = frozenset({"/", "/boot", "/home", "/nix", "/opt", "/srv", "/usr", "/var"})
"""The mount points of the running system."""
SYSTEM_TREES = ("/boot/", "/nix/", "/run/live/", "/usr/", "/var/")
"""The directories below which every mount point belongs to the running system."""
SWAP = "[SWAP]"
MEMBERS = {
    "zfs_member": "a ZFS pool",
    "LVM2_member": "an LVM volume group",
    "linux_raid_member": "a RAID",
    "bcache": "a bcache",
    "drbd": "a DRBD volume",
    "ceph_bluestore": "a Ceph cluster",
}
"""File system types of libblkid for disks that are part of a larger volume. Other such types end in `_member`."""
LUKS = "crypto_LUKS"
CARD_FILE_SYSTEMS = {
    ("vfat", ""),
    ("exfat", ""),
    ("vfat", "bootfs"),
    ("ext4", "rootfs"),
    ("vfat", "system-boot"),
    ("ext4", "writable"),
}
"""File systems and labels of new cards, and of cards from a Pi."""
REMOVABLE = {"usb", "mmc"}
BUILT_IN = {"sata", "ata", "nvme", "sas", "spi", "fc", "iscsi"}
"""Some disks on these buses report that they are removable, since their bays can be opened while the machine runs."""
UNWRITABLE_KINDS = {"rom", "tape"}
VIRTUAL = ("loop", "ram", "zram", "nbd", "rbd", "md", "dm-", "zd", "fd")
"""Kernel names of virtual disks."""
CHIP_PARTS = ("boot0", "boot1", "rpmb")
"""An eMMC chip has `mmcblk0boot0` beside `mmcblk0`; a card has not."""

Entry = Mapping[str, Any]


@frozen_dataclass
class Part:
    """A device on a disk: a partition, or a volume inside a partition."""

    path: str
    size: int
    kind: str
    """The type of the file system, such as `ext4`, or an empty string if it is unknown."""
    label: str
    mounts: tuple[str, ...]


@frozen_dataclass
class Disk:
    """A whole disk or card, and whether it may be written."""

    path: str
    """The device's path, such as `/dev/sdb`."""
    number: str
    """Major and minor device number, `8:16`."""
    sequence: int | None
    """A new number for each disk or card that is inserted (Linux 5.15); None: not known."""
    size: int
    """The size in bytes, which is 0 for a reader without a card."""
    model: str
    serial: str
    """The serial number of the card or of its reader; empty if there is none."""
    parts: tuple[Part, ...]
    """Partitions and volumes; the disk itself, if it has a file system without a partition."""
    refusal: str
    """Why it must not be written; empty if it may be. Messages put the name before it: `/dev/sda: this system runs from
    it`."""

    @property
    def name(self) -> str:
        """The device's name without its directory, such as `sdb`."""
        return self.path.rpartition("/")[2]

    @property
    def identity(self) -> tuple[object, ...]:
        """Values that do not change while the same disk is inserted."""
        return self.path, self.number, self.sequence, self.size, self.model, self.serial

    @property
    def content(self) -> str:
        """A description of the disk's file systems with their labels, sizes and mount points, for messages."""
        return ", ".join(_describe_part(part) for part in self.parts) or "no known content"


def parse_disks(report: str, swaps: str = "", *, loops: bool = False) -> tuple[Disk, ...]:
    """Return all whole disks in lsblk's JSON report, in its order, each with any reason against writing it.

    `swaps` is the text of /proc/swaps. With `loops`, loop devices may be written too, to try it without a card. Raises
    ImageError if the report cannot be parsed.
    """
    try:
        disk_entries: list[Entry] = json.loads(report)["blockdevices"]
        names = frozenset(_get_text(disk_entry, "kname") for disk_entry in disk_entries)
        machine = _Machine(_parse_swap_devices(swaps), _find_btrfs_pools(disk_entries), names, loops)
        return tuple(_parse_disk(disk_entry, machine) for disk_entry in disk_entries if _is_disk(disk_entry))
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise ImageError("cannot parse lsblk's output. Update util-linux") from error


def require_writable_disk(all_disks: Collection[Disk], path: str) -> Disk:
    """Return the disk with that path. Raises ImageError if it is unknown, is a partition, or must not be written."""
    for disk in all_disks:
        if disk.path == path:
            if disk.refusal:
                raise ImageError(f"{path} cannot be written: {disk.refusal}")
            return disk
        if any(part.path == path for part in disk.parts):
            raise ImageError(f"{path} is part of {disk.path}. Specify the whole card: {disk.path}")
    writable_paths = ", ".join(disk.path for disk in all_disks if not disk.refusal) or "none"
    raise ImageError(f"no disk {path} found. Writable disks: {writable_paths}")


# ── reading ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


@frozen_dataclass
class _Machine:
    """Facts about all disks that the rules need."""

    swapped: frozenset[str]
    """The paths of the devices that are used for swap."""
    pools: frozenset[str]
    """UUIDs of btrfs file systems on several disks; lsblk shows the mount at only one of them."""
    names: frozenset[str]
    loops: bool


def _parse_disk(disk_entry: Entry, machine: _Machine) -> Disk:
    """Turn lsblk's entry of a whole disk into a Disk, with the first reason that any rule has against writing it."""
    sequence = disk_entry.get(SEQUENCE)
    return Disk(
        path=_get_text(disk_entry, "path"),
        number=_get_text(disk_entry, "maj:min"),
        sequence=None if sequence is None else int(sequence),
        size=_get_number(disk_entry, "size"),
        model=" ".join(f"{_get_text(disk_entry, 'vendor')} {_get_text(disk_entry, 'model')}".split()),
        serial=_get_text(disk_entry, "serial"),
        parts=tuple(
            _parse_part(entry)
            for entry in _walk_entries(disk_entry)
            if entry is not disk_entry or _get_text(disk_entry, "fstype")
        ),
        refusal=next((reason for rule in RULES if (reason := rule(disk_entry, machine))), ""),
    )


def _parse_part(entry: Entry) -> Part:
    kind = _get_text(entry, "fstype")
    label = _get_text(entry, "label")
    return Part(_get_text(entry, "path"), _get_number(entry, "size"), kind, label, tuple(_get_mount_points(entry)))


def _describe_part(part: Part) -> str:
    file_system = " ".join(filter(None, (part.kind or "unknown content", part.label and f"“{part.label}”")))
    mounted = f" at {', '.join(part.mounts)}" if part.mounts else ""
    return f"{file_system}, {format_size(part.size)}{mounted}" if part.size else f"{file_system}{mounted}"


def _is_disk(disk_entry: Entry) -> bool:
    """Return whether a device in lsblk's report is worth listing as a disk.

    Optical drives, tapes, RAM disks and parts of an eMMC chip are not. Neither are unused loop devices and other devices
    without a medium, unless a card can be inserted.
    """
    name = _get_kernel_name(disk_entry)
    if (
        _get_text(disk_entry, "type") in UNWRITABLE_KINDS
        or name.startswith(("ram", "zram", "fd"))
        or name.endswith(CHIP_PARTS)
    ):
        return False
    return _get_number(disk_entry, "size") > 0 or _is_removable(disk_entry)


def _walk_entries(entry: Entry) -> Iterator[Entry]:
    """Yield an entry of lsblk, and all partitions and volumes below it in the tree."""
    yield entry
    for child in entry.get("children") or ():
        yield from _walk_entries(child)


def _get_mount_points(entry: Entry) -> list[str]:
    return [mount_point for mount_point in entry.get("mountpoints") or () if mount_point]


def _get_text(entry: Entry, key: str) -> str:
    """Return a column of lsblk's entry without control characters, since it is printed; or an empty string if it is
    missing."""
    value = entry.get(key)
    if value is None:
        return ""
    return "".join(character for character in str(value) if character.isprintable()).strip()


def _get_number(entry: Entry, key: str) -> int:
    value = entry.get(key)
    return 0 if value is None else int(value)


def _get_flag(entry: Entry, key: str) -> bool:
    """Return whether a column of lsblk's entry is true, in any of the spellings that versions of lsblk use."""
    return entry.get(key) in (True, 1, "1", "true")


def _get_kernel_name(entry: Entry) -> str:
    """Return the kernel's name of the device without its directory, such as `sdb`."""
    return _get_text(entry, "kname").rpartition("/")[2]


def _is_removable(disk_entry: Entry) -> bool:
    """Return whether the disk is on USB or MMC, or reports itself as removable on a bus that is not for built-in disks.

    lsblk's `hotplug` is not used, since some internal disks have it, too.
    """
    buses = {*_get_text(disk_entry, "subsystems").split(":"), _get_text(disk_entry, "tran")}
    return not buses.isdisjoint(REMOVABLE) or (_get_flag(disk_entry, "rm") and buses.isdisjoint(BUILT_IN))


def _parse_swap_devices(swaps: str) -> frozenset[str]:
    """Return the paths of the devices and files in the text of /proc/swaps."""
    return frozenset(line.split()[0] for line in swaps.splitlines()[1:] if line.strip())


def _find_btrfs_pools(disk_entries: Collection[Entry]) -> frozenset[str]:
    """Return the UUIDs of the btrfs file systems that span several disks."""
    disks_by_uuid: dict[str, set[str]] = {}
    for disk_entry in disk_entries:
        for entry in _walk_entries(disk_entry):
            if _get_text(entry, "fstype") == "btrfs" and (identifier := _get_text(entry, "uuid")):
                disks_by_uuid.setdefault(identifier, set()).add(_get_text(disk_entry, "path"))
    return frozenset(identifier for identifier, paths in disks_by_uuid.items() if len(paths) > 1)


# ── rules ───────────────────────────────────────────────────────────────────────────────────────────────────────────────


def _refuse_system_disk(disk_entry: Entry, _: _Machine) -> str:
    """Return a reason not to write the disk if the running system is mounted from it, else an empty string."""
    for entry in _walk_entries(disk_entry):
        for mount_point in _get_mount_points(entry):
            if mount_point in SYSTEM_MOUNT_POINTS or mount_point.startswith(SYSTEM_TREES):
                return f"this system runs from it (mounted at {mount_point})"
    return ""


def _refuse_swap_disk(disk_entry: Entry, machine: _Machine) -> str:
    """Return a reason not to write the disk if the system swaps to it, else an empty string."""
    for entry in _walk_entries(disk_entry):
        if SWAP in _get_mount_points(entry) or machine.swapped & {_get_text(entry, "path"), _get_text(entry, "kname")}:
            return f"this system uses {_get_text(entry, 'path')} for swap"
    return ""


def _refuse_pool_member(disk_entry: Entry, machine: _Machine) -> str:
    """Return a reason not to write the disk if it belongs to a RAID, LVM, ZFS or similar pool, else an empty string."""
    for entry in _walk_entries(disk_entry):
        kind = _get_text(entry, "fstype")
        if kind in MEMBERS or kind.endswith("_member"):
            return f"{_get_text(entry, 'path')} is a member of {MEMBERS.get(kind, f'a volume ({kind})')}"
        if kind == "btrfs" and _get_text(entry, "uuid") in machine.pools:
            return f"{_get_text(entry, 'path')} is part of a multi-disk btrfs file system"
    return ""


def _refuse_disk_in_use(disk_entry: Entry, _: _Machine) -> str:
    """Return a reason not to write the disk if a device other than a partition is built on it, else an empty string."""
    for entry in _walk_entries(disk_entry):
        for child in entry.get("children") or ():
            if _get_text(child, "type") != "part":
                return f"{_get_text(entry, 'path')} is in use by {_get_text(child, 'path')} ({_get_text(child, 'type')})"
    return ""


def _refuse_mounted_disk(disk_entry: Entry, _: _Machine) -> str:
    """Return a reason not to write the disk, with the `umount` command, if any of it is mounted; else an empty string."""
    mounts_by_device = {
        _get_text(entry, "path"): _get_mount_points(entry) for entry in _walk_entries(disk_entry) if _get_mount_points(entry)
    }
    if not mounts_by_device:
        return ""
    places = ", ".join(place for mount_points in mounts_by_device.values() for place in mount_points)
    return f"it is mounted at {places}. If it is the right card, run: umount {' '.join(mounts_by_device)}"


def _refuse_encrypted_disk(disk_entry: Entry, _: _Machine) -> str:
    """Return a reason not to write the disk if any of it is encrypted by LUKS, else an empty string."""
    for entry in _walk_entries(disk_entry):
        if _get_text(entry, "fstype") == LUKS:
            return f"{_get_text(entry, 'path')} is encrypted, so its content is unknown. {_advise_wiping(disk_entry)}"
    return ""


def _refuse_virtual_disk(disk_entry: Entry, machine: _Machine) -> str:
    """Return a reason not to write the disk if it is virtual, else an empty string. Loop devices pass if they are
    allowed."""
    if _get_text(disk_entry, "type") == "loop" or _get_kernel_name(disk_entry).startswith("loop"):
        return "" if machine.loops else "it is a loop device, not a card"
    return "it is a virtual disk, not a card" if _get_kernel_name(disk_entry).startswith(VIRTUAL) else ""


def _refuse_emmc_chip(disk_entry: Entry, machine: _Machine) -> str:
    """Return a reason not to write the disk if it is an eMMC chip on this board, else an empty string."""
    path = _get_text(disk_entry, "kname")
    return "it is a chip on this board (eMMC), not a card" if {f"{path}{end}" for end in CHIP_PARTS} & machine.names else ""


def _refuse_built_in_disk(disk_entry: Entry, _: _Machine) -> str:
    """Return a reason not to write the disk if it is neither removable nor a loop device, else an empty string."""
    if _is_removable(disk_entry) or _get_text(disk_entry, "type") == "loop":
        return ""
    return "it is an internal disk, not a card or a USB disk"


def _refuse_other_device_type(disk_entry: Entry, _: _Machine) -> str:
    """Return a reason not to write the device if its type is neither `disk` nor `loop`, else an empty string."""
    kind = _get_text(disk_entry, "type")
    return "" if kind in {"disk", "loop"} else f"its type is {kind}, expected disk"


def _refuse_empty_reader(disk_entry: Entry, _: _Machine) -> str:
    """Return a reason not to write the device if no card is inserted, else an empty string."""
    return "no card is inserted" if _get_number(disk_entry, "size") == 0 else ""


def _refuse_read_only_disk(disk_entry: Entry, _: _Machine) -> str:
    """Return a reason not to write the disk if it is write-protected, else an empty string."""
    return "it is write-protected; check the lock switch on the card's side" if _get_flag(disk_entry, "ro") else ""


def _refuse_wrong_size(disk_entry: Entry, _: _Machine) -> str:
    """Return a reason not to write the disk if it is too small for a system or larger than any card, else an empty
    string."""
    size = _get_number(disk_entry, "size")
    if size < SMALLEST_CARD_BYTES:
        return f"{format_size(size)} is too small for an OS; use a card of 8 GB or more"
    return f"{format_size(size)} is larger than any card, so this must be a disk" if size > LARGEST_CARD_BYTES else ""


def _refuse_large_data_disk(disk_entry: Entry, _: _Machine) -> str:
    """Return a reason not to write a large disk that has a file system which no Pi's card has, else an empty string."""
    if _get_number(disk_entry, "size") < LARGE_DISK_BYTES:
        return ""
    for entry in _walk_entries(disk_entry):
        kind = _get_text(entry, "fstype")
        label = _get_text(entry, "label")
        if kind and (kind, label) not in CARD_FILE_SYSTEMS:
            part = _describe_part(_parse_part(entry))
            return f"it is large and has content that is unusual for a Pi's card ({part}). {_advise_wiping(disk_entry)}"
    return ""


def _advise_wiping(disk_entry: Entry) -> str:
    """Return the sentence that tells the user which `wipefs` command clears the disk and its partitions."""
    parts = " ".join(_get_text(entry, "path") for entry in reversed(list(_walk_entries(disk_entry))))
    return f"If you do not need it, run: wipefs --all {parts}"


RULES: tuple[Callable[[Entry, _Machine], str], ...] = (
    *(_refuse_system_disk, _refuse_swap_disk, _refuse_pool_member, _refuse_disk_in_use, _refuse_mounted_disk),
    *(
        _refuse_other_device_type,
        _refuse_virtual_disk,
        _refuse_emmc_chip,
        _refuse_built_in_disk,
        _refuse_empty_reader,
        _refuse_read_only_disk,
        _refuse_wrong_size,
        _refuse_encrypted_disk,
        _refuse_large_data_disk,
    ),
)
"""The rules against writing a disk, by priority. Only the first reason is reported."""
