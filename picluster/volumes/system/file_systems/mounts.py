"""Creates, mounts and enlarges the btrfs file system of a volume, in a file on the card or on a disk.

`place` is the directory with the files and mount points of all volumes. The functions raise VolumeError.
"""

from __future__ import annotations

import errno
import os
from contextlib import suppress
from pathlib import Path

from picluster.core.model.containers import Volume
from picluster.core.portable.atomic import sync_directory
from picluster.core.system.programs import device_of, find_disk, run, unmount
from picluster.errors import DiskMissingError, VolumeError
from picluster.volumes.space.system.image import apply_size
from picluster.volumes.system.mount_checks import check_no_mirror, is_mounted_from
from picluster.volumes.system.reserved_files import reserve

MIXED_MB = 1_000
"""Smaller file systems have data and metadata in the same blocks (man 8 mkfs.btrfs, --mixed)."""
MKFS_OPTIONS = ("--sectorsize=4096", "--nodesize=4096", "--metadata=single", "--nodiscard")
"""A Pi 5 would choose sectors of 16 KiB, which other Pis cannot mount. Each transaction rewrites some nodes of metadata, so
small nodes, written once, spare the card."""
CARD_MOUNT_OPTIONS = "noatime,nodiscard,nossd,compress=zstd:1,commit=60"
"""A discard would give reserved space of the file back to the card. The usual commit after 30 s would come between two
snapshots, and write as much as one."""


def mount_file_system(place: Path, volume: Volume, serial: str) -> None:
    """Create the volume's file system if there is none, and mount it below `place` unless it is mounted.

    `serial` is that of its disk, or empty for the card. A volume that has a file on the card stays there. The mount of a
    disk that was unplugged is replaced; while the volume is still open, DiskMissingError is raised instead.
    """
    top = place / volume.name
    file = place / f"{volume.name}.btrfs"
    if top.is_mount():
        if device_of(top).exists():
            return
        if is_mounted_from(Path(volume.path), top):
            raise DiskMissingError(f"its disk {serial} was unplugged")  # its service has to stop first
        unmount(top)
    check_no_mirror(volume, place)
    try:
        top.mkdir(parents=True, exist_ok=True)
        if not serial and _is_lost(file):
            _create_image(place, volume, file)
    except OSError as error:
        raise VolumeError(f"{error.filename or file} cannot be written: {error.strerror}") from error
    if file.exists():
        run("mount", "-o", f"loop,{CARD_MOUNT_OPTIONS}", str(file), str(top))
        if volume.grows:
            with suppress(VolumeError):  # it works at its present size; the watch tries again, and reports
                apply_size(volume, file)
    else:
        mount_disk(place, volume, serial)
    (top / "kept").mkdir(exist_ok=True)


def grow_file_system(place: Path, volume: Volume) -> None:
    """Give a prepared volume on the card the size that the inventory names, also while it is in use. It never shrinks. Any
    step may be repeated after a power cut.

    `place` is the folder with the volumes' image files and mount points. A volume without a file there is left alone.
    """
    top = place / volume.name
    file = place / f"{volume.name}.btrfs"
    if not file.exists():
        return  # it has the whole disk
    run("mount", "-o", f"remount,{CARD_MOUNT_OPTIONS}", str(top))  # an earlier version may have mounted it
    apply_size(volume, file)


def _is_lost(file: Path) -> bool:
    """Return whether the file is missing, empty or all zeros. One with anything else in it may still be rescued."""
    try:
        with file.open("rb", buffering=0) as image:
            while True:
                image.seek(image.tell(), os.SEEK_DATA)
                if image.read(1 << 17).strip(b"\0"):
                    return False
    except OSError as error:
        return error.errno in (errno.ENOENT, errno.ENXIO)  # the second one says that no data follows


def _create_image(place: Path, volume: Volume, file: Path) -> None:
    """Create the volume's file on the card, with reserved space and an empty btrfs file system.

    `place` is the folder of `file`, and is synced so that the file survives a power cut.
    """
    temporary = file.with_suffix(".new")
    for leftover in (temporary, file):
        leftover.unlink(missing_ok=True)
    mixed_option = ["--mixed"] if volume.size_mb < MIXED_MB and not volume.grows else []
    try:
        reserve(temporary, volume.reserved_mb * 1_000_000)
        run("mkfs.btrfs", "--quiet", *MKFS_OPTIONS, *mixed_option, f"--label={volume.name}", str(temporary))
        temporary.rename(file)
    finally:
        temporary.unlink(missing_ok=True)
    sync_directory(place)


def mount_disk(place: Path, volume: Volume, serial: str) -> None:
    """Mount the volume's subvolume of the disk with this serial number, and create it if there is none.

    The mount point is the folder with the volume's name in `place`.
    """
    device = find_disk(serial)
    disk_root = place / f"{volume.name}.disk"
    disk_root.mkdir(exist_ok=True)
    run("mount", "-o", "noatime", device, str(disk_root))
    try:
        check_no_mirror(volume, disk_root)
        if not (disk_root / volume.name).exists():
            run("btrfs", "subvolume", "create", str(disk_root / volume.name))
    finally:
        unmount(disk_root)
    run("mount", "-o", f"noatime,subvol={volume.name}", device, str(place / volume.name))
