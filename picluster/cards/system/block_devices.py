"""Lists disks with lsblk, and opens, writes and reads one of them.

A disk is opened exclusively (O_EXCL on a block device, man 2 open): the kernel refuses while a partition is mounted, or
swap, RAID, LVM, ZFS or another program uses it, and it cannot be mounted while it is open. Then its identity is checked,
since a name like `sdb` may belong to another disk by now.

The page cache is bypassed (O_DIRECT). So a write returns when the device has the data: progress is correct, a failing card
is detected at the right place, and the image does not displace other data in memory. Reading back reads the card, not the
cache.

800 MB to a loop device, on two shared cores: 1.0 to 1.2 s with O_DIRECT, 0.7 to 1.4 s with a single fsync at the end, and 4
to 7 s through the page cache with an fdatasync every 32 MiB, which would also give correct progress.
"""

from __future__ import annotations

import errno
import fcntl
import json
import os
import stat
import struct
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from picluster.cards.writable_disks import COLUMNS, SEQUENCE, Disk, parse_disks
from picluster.core.model.readable_sizes import format_size
from picluster.core.portable.processes import capture
from picluster.errors import ImageError

# linux/fs.h
BLKRRPART = 0x125F
BLKFLSBUF = 0x1261
BLKSSZGET = 0x1268
BLKGETDISKSEQ = 0x80081280
SECTOR = 512
LSBLK_S = 30
"""Timeout of lsblk; a failing disk can delay it."""
INSTALL_ADVICE = "run: apt install util-linux"
DEVICE_GONE_ERRNOS = frozenset({errno.ENODEV, errno.ENXIO, errno.ENOMEDIUM, errno.ENOENT, errno.ESHUTDOWN})
PERMISSION_ERRNOS = frozenset({errno.EACCES, errno.EPERM})


def scan_disks(*, loops: bool = False) -> tuple[Disk, ...]:
    """Return all disks of this machine, each with any reason against writing it. Raises ImageError if lsblk fails.

    With `loops`, loop devices may be written.
    """
    command = ["lsblk", "--json", "--bytes", "--paths", "--all", "--output", ",".join(COLUMNS)]
    try:
        lsblk = capture(command, LSBLK_S)
    except FileNotFoundError as error:
        raise ImageError(f"lsblk is needed to list the disks, but is missing; {INSTALL_ADVICE}") from error
    except TimeoutError as error:
        raise ImageError(
            f"lsblk timed out after {LSBLK_S} s: a disk on this machine is not responding; remove it"
        ) from error
    if not lsblk.output.strip():
        raise ImageError(f"lsblk cannot list the disks on this machine: {lsblk.errors.strip()}")
    return parse_disks(_add_sysfs_details(lsblk.output), _read_text_or_empty(Path("/proc/swaps")), loops=loops)


def resolve_device_path(name: str) -> str:
    """Return the path that lsblk uses for a disk that the user names `sdb` or `/dev/disk/by-id/…`."""
    return str(Path(name if "/" in name else f"/dev/{name}").resolve())


def read_device_first_sector(path: Path) -> bytes:
    """Return the first sector of a disk or an image file. Raises ImageError.

    A mounted disk is refused, since its content changes. The kernel's cache of the disk is cleared, so that the next read
    gets the card's data.
    """
    try:
        is_disk = path.is_block_device()
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | (os.O_EXCL if is_disk else 0))
        try:
            if is_disk:
                with suppress(OSError):  # only root may
                    fcntl.ioctl(descriptor, BLKFLSBUF)
            return os.pread(descriptor, SECTOR, 0)
        finally:
            os.close(descriptor)
    except OSError as error:
        raise ImageError(_describe_open_error(str(path), error)) from error


class BlockDevice:
    """An exclusively opened disk. Offsets and lengths are multiples of `sector`, and buffers begin at a page."""

    def __init__(self, disk: Disk, find: Callable[[], tuple[Disk, ...]] = scan_disks) -> None:
        """Open the disk exclusively. Raises ImageError if it is in use, or if `find`, which lists all disks, shows another
        one."""
        self.path = Path(disk.path)
        try:
            self._descriptor = os.open(self.path, os.O_RDWR | os.O_EXCL | os.O_DIRECT | os.O_CLOEXEC)
        except OSError as error:
            raise ImageError(_describe_open_error(disk.path, error)) from error
        try:
            self._verify_identity(disk, find)
        except BaseException:
            self.close()
            raise

    def _verify_identity(self, disk: Disk, find: Callable[[], tuple[Disk, ...]]) -> None:
        """Read the opened device's size, sector size and sequence number. Raise ImageError if it is not the chosen disk.

        `find` lists the disks present now, in which the one at this path must still have the same identity.
        """
        status = os.fstat(self._descriptor)
        number = f"{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}"
        present_identity = next((other.identity for other in find() if other.path == disk.path), None)
        try:
            self.size = os.lseek(self._descriptor, 0, os.SEEK_END)
            self.sector: int = struct.unpack("i", fcntl.ioctl(self._descriptor, BLKSSZGET, bytes(4)))[0]
        except OSError as error:
            raise ImageError(describe_card_error(error, f"{disk.path} (nothing was written)")) from error
        self._sequence = self._read_disk_sequence()
        has_same_sequence = disk.sequence is None or self._sequence in (None, disk.sequence)
        if (
            not stat.S_ISBLK(status.st_mode)
            or (number, self.size, present_identity) != (disk.number, disk.size, disk.identity)
            or not has_same_sequence
        ):
            raise ImageError(f"{disk.path} is no longer the chosen disk; nothing was written. Choose again")

    def write(self, offset: int, data: memoryview) -> None:
        """Write the data at this offset, and return when the device has it. Raises ImageError."""
        if offset + len(data) > self.size:
            raise ImageError(f"{self.path} is too small: the image is larger than its {format_size(self.size)}")
        written_bytes = 0
        while written_bytes < len(data):
            try:
                written_bytes += os.pwritev(self._descriptor, [data[written_bytes:]], offset + written_bytes)
            except OSError as error:
                raise ImageError(
                    describe_card_error(error, f"writing to {self.path} failed at {_format_offset(offset + written_bytes)}")
                ) from error

    def read(self, offset: int, into: memoryview) -> None:
        """Raises ImageError, also if the device ends before the buffer is full."""
        done_bytes = 0
        while done_bytes < len(into):
            try:
                read_bytes = os.preadv(self._descriptor, [into[done_bytes:]], offset + done_bytes)
            except OSError as error:
                raise ImageError(
                    describe_card_error(error, f"reading {self.path} failed at {_format_offset(offset + done_bytes)}")
                ) from error
            if not read_bytes:
                raise ImageError(
                    f"unexpected end of {self.path} at {_format_offset(offset + done_bytes)}: check that the card is "
                    "still inserted"
                )
            done_bytes += read_bytes

    def sync(self) -> None:
        """Return when all data is on the medium, also that of other programs; then clear the kernel's cache of the device.
        Raises ImageError."""
        try:
            os.fsync(self._descriptor)
            fcntl.ioctl(self._descriptor, BLKFLSBUF)
        except OSError as error:
            raise ImageError(describe_card_error(error, f"{self.path} failed to store the data")) from error

    def require_same_card(self) -> None:
        """Raise ImageError if another card was inserted since the disk was opened."""
        if self._read_disk_sequence() != self._sequence:
            raise ImageError(f"the card in {self.path} was swapped while it was being written")

    def finish(self) -> None:
        """Have the kernel read the new partition table. If that fails, the card must be inserted again."""
        with suppress(OSError):
            fcntl.ioctl(self._descriptor, BLKRRPART)

    def close(self) -> None:
        os.close(self._descriptor)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()

    def _read_disk_sequence(self) -> int | None:
        """Return the kernel's sequence number of the medium, which changes with each inserted card; None before Linux
        5.15."""
        try:
            number: int = struct.unpack("Q", fcntl.ioctl(self._descriptor, BLKGETDISKSEQ, bytes(8)))[0]
        except OSError:
            return None  # Linux before 5.15
        return number


def describe_card_error(error: OSError, context: str) -> str:
    """Return a message that begins with `context`, and explains what an OSError means for a card and what to do."""
    if error.errno in DEVICE_GONE_ERRNOS:
        return f"{context}: the device is gone; check that the card is inserted"
    if error.errno == errno.ENOSPC:
        return f"{context}: no space left. Its real capacity is smaller than it reports: the card is counterfeit"
    if error.errno in (errno.EIO, errno.EREMOTEIO, errno.ETIMEDOUT, errno.EILSEQ):
        return f"{context}: input/output error. The card or its reader is broken; try another card"
    if error.errno in (errno.EROFS, errno.EPERM):
        return f"{context}: it is write-protected; check the lock switch on the card's side"
    return f"{context}: {error.strerror}"


def _describe_open_error(path: str, error: OSError) -> str:
    """Return a message that explains why a disk cannot be opened, such as that it needs root or is in use."""
    if error.errno in PERMISSION_ERRNOS:
        return f"{path} needs root; run the same command with sudo"
    if error.errno == errno.EBUSY:
        return f"{path} is in use: something on it is mounted, or used by RAID, LVM, ZFS or another program"
    return describe_card_error(error, f"{path} cannot be opened")


def _format_offset(offset: int) -> str:
    return f"{offset / 1_000_000:,.0f} MB"


def _add_sysfs_details(report: str) -> str:
    """Return lsblk's JSON with what it omits: each disk's sequence number, and a loop device's file as its serial number.

    If it is malformed, it is returned unchanged.
    """
    try:
        tree: dict[str, Any] = json.loads(report)
        for disk in tree["blockdevices"]:
            sysfs_path = Path("/sys/dev/block") / str(disk["maj:min"]).strip()
            disk[SEQUENCE] = _read_text_or_empty(sysfs_path / "diskseq").strip() or None
            disk["serial"] = disk["serial"] or _read_text_or_empty(sysfs_path / "loop" / "backing_file").strip()
    except (ValueError, KeyError, TypeError):
        return report  # the parser reports it
    return json.dumps(tree)


def _read_text_or_empty(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""
