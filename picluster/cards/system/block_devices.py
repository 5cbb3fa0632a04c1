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

from picluster.cards.writable_disks import COLUMNS, SEQUENCE, Disk, disks
from picluster.core.model.readable_sizes import size as words_of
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
MISSING = "run: apt install util-linux"
VANISHED = frozenset({errno.ENODEV, errno.ENXIO, errno.ENOMEDIUM, errno.ENOENT, errno.ESHUTDOWN})
REFUSED = frozenset({errno.EACCES, errno.EPERM})


def look(*, loops: bool = False) -> tuple[Disk, ...]:
    """All disks of this machine, with the reasons against writing them. Raises ImageError if lsblk fails."""
    command = ["lsblk", "--json", "--bytes", "--paths", "--all", "--output", ",".join(COLUMNS)]
    try:
        done = capture(command, LSBLK_S)
    except FileNotFoundError as error:
        raise ImageError(f"lsblk is missing, which lists the disks of this machine; {MISSING}") from error
    except TimeoutError as error:
        raise ImageError(f"lsblk timed out after {LSBLK_S} s: a disk of this machine hangs; remove it") from error
    if not done.output.strip():
        raise ImageError(f"lsblk cannot list the disks of this machine: {done.errors.strip()}")
    return disks(_completed(done.output), _read(Path("/proc/swaps")), loops=loops)


def device_path(word: str) -> str:
    """The path that lsblk uses for a disk that the user names `sdb` or `/dev/disk/by-id/…`."""
    return str(Path(word if "/" in word else f"/dev/{word}").resolve())


def first_sector(path: Path) -> bytes:
    """The first sector of a disk or an image file. A mounted disk is refused, since its content changes. The kernel's cache
    of the disk is cleared, so that the next read gets the card's data. Raises ImageError."""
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
        raise ImageError(_unopened(str(path), error)) from error


class BlockDevice:
    """An exclusively opened disk. Offsets and lengths are multiples of `sector`, and buffers begin at a page."""

    def __init__(self, disk: Disk, find: Callable[[], tuple[Disk, ...]] = look) -> None:
        """`find` lists all disks again. Raises ImageError if it is in use, or not the chosen disk."""
        self.path = Path(disk.path)
        try:
            self._descriptor = os.open(self.path, os.O_RDWR | os.O_EXCL | os.O_DIRECT | os.O_CLOEXEC)
        except OSError as error:
            raise ImageError(_unopened(disk.path, error)) from error
        try:
            self._recognise(disk, find)
        except BaseException:
            self.close()
            raise

    def _recognise(self, disk: Disk, find: Callable[[], tuple[Disk, ...]]) -> None:
        status = os.fstat(self._descriptor)
        number = f"{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}"
        now = next((other.identity for other in find() if other.path == disk.path), None)
        try:
            self.size = os.lseek(self._descriptor, 0, os.SEEK_END)
            self.sector: int = struct.unpack("i", fcntl.ioctl(self._descriptor, BLKSSZGET, bytes(4)))[0]
        except OSError as error:
            raise ImageError(spoken(error, f"{disk.path}, nothing was written")) from error
        self._sequence = self._diskseq()
        known = disk.sequence is None or self._sequence in (None, disk.sequence)
        if (
            not stat.S_ISBLK(status.st_mode)
            or (number, self.size, now) != (disk.number, disk.size, disk.identity)
            or not known
        ):
            raise ImageError(f"{disk.path} is no longer the chosen disk; nothing was written. Choose again")

    def write(self, offset: int, data: memoryview) -> None:
        """Returns when the device has the data. Raises ImageError."""
        if offset + len(data) > self.size:
            raise ImageError(f"{self.path} is too small: it has {words_of(self.size)}, the image is larger")
        done = 0
        while done < len(data):
            try:
                done += os.pwritev(self._descriptor, [data[done:]], offset + done)
            except OSError as error:
                raise ImageError(spoken(error, f"writing to {self.path} failed at {_place(offset + done)}")) from error

    def read(self, offset: int, into: memoryview) -> None:
        """Fill the buffer from the device. Raises ImageError."""
        done = 0
        while done < len(into):
            try:
                got = os.preadv(self._descriptor, [into[done:]], offset + done)
            except OSError as error:
                raise ImageError(spoken(error, f"reading {self.path} failed at {_place(offset + done)}")) from error
            if not got:
                raise ImageError(f"{self.path} ends too early, at {_place(offset + done)}: check that it is still inserted")
            done += got

    def sync(self) -> None:
        """Return when all data is on the medium, also that of other programs; then clear the kernel's cache of the device.
        Raises ImageError."""
        try:
            os.fsync(self._descriptor)
            fcntl.ioctl(self._descriptor, BLKFLSBUF)
        except OSError as error:
            raise ImageError(spoken(error, f"{self.path} failed to store the data")) from error

    def confirm(self) -> None:
        """Raises ImageError if another card was inserted since the beginning."""
        if self._diskseq() != self._sequence:
            raise ImageError(f"the card in {self.path} was exchanged while it was written")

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

    def _diskseq(self) -> int | None:
        try:
            number: int = struct.unpack("Q", fcntl.ioctl(self._descriptor, BLKGETDISKSEQ, bytes(8)))[0]
        except OSError:
            return None  # Linux before 5.15
        return number


def spoken(error: OSError, what: str) -> str:
    """A message for an error of a card."""
    if error.errno in VANISHED:
        return f"{what}: the device is gone; check that the card is inserted"
    if error.errno == errno.ENOSPC:
        return f"{what}: no space left. Its real capacity is smaller than it reports: the card is counterfeit"
    if error.errno in (errno.EIO, errno.EREMOTEIO, errno.ETIMEDOUT, errno.EILSEQ):
        return f"{what}: input/output error. The card or its reader is broken; try another card"
    if error.errno in (errno.EROFS, errno.EPERM):
        return f"{what}: it is write-protected; check the lock switch on the card's side"
    return f"{what}: {error.strerror}"


def _unopened(path: str, error: OSError) -> str:
    if error.errno in REFUSED:
        return f"{path} needs root; run the same command with sudo"
    if error.errno == errno.EBUSY:
        return f"{path} is in use: something on it is mounted, or used by RAID, LVM, ZFS or another program"
    return spoken(error, f"{path} cannot be opened")


def _place(offset: int) -> str:
    return f"{offset / 1_000_000:,.0f} MB"


def _completed(report: str) -> str:
    """Adds what lsblk omits: the disk's sequence number, and a loop device's file as its serial number."""
    try:
        data: dict[str, Any] = json.loads(report)
        for disk in data["blockdevices"]:
            place = Path("/sys/dev/block") / str(disk["maj:min"]).strip()
            disk[SEQUENCE] = _read(place / "diskseq").strip() or None
            disk["serial"] = disk["serial"] or _read(place / "loop" / "backing_file").strip()
    except (ValueError, KeyError, TypeError):
        return report  # the parser reports it
    return json.dumps(data)


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""
