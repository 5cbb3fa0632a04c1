"""Reads a volume's data from the card or disk, to find damage.

btrfs compares each block that is read with its checksum. Its own scrub would also count blocks of deleted files and of data
that was set aside, cannot tell the volumes of a disk apart, and names no files. A mirror's ext4 has no checksums of data, so
its blocks are compared with those of the other node.
"""

from __future__ import annotations

import errno
import hashlib
import json
import os
import stat
import struct
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.portable.atomic import write_atomically
from picluster.volumes.rules.damage import BLOCK_BYTES, CheckRecord, count_data_blocks
from picluster.volumes.system.btrfs_kernel import call_ioctl

PIECE_BYTES = 1 << 20
REST_RATIO = 3
"""The pause after each read is this many times as long as the read, so the card is free for services most of the time."""
DAMAGE_ERRNOS = (errno.EIO, errno.EUCLEAN, errno.EBADMSG, errno.ENODATA)
GET_DEV_STATS = 0xC408_9434
DEV_STATS_BYTES = 1_032
DEV_STATS = struct.Struct("=3Q5Q")
"""struct btrfs_ioctl_get_dev_stats: device, count, flags; errors of writes, reads, flushes, checksums and generations."""


class StoredFiles:
    """The files of one volume that is copied by snapshots. Every method raises OSError or VolumeError."""

    def __init__(
        self, top: Path, image: Path, newest: Callable[[], str], rest: Callable[[float], None] = time.sleep
    ) -> None:
        """Prepare to read the volume that is mounted at `top`. `image` is the file with the file system, and `newest` names
        the newest snapshot. Each of these two may be missing."""
        self._top = top
        self._image = image
        self._newest = newest
        self._rest = rest

    def error_count(self) -> int:
        """Return how often the kernel has met damage in this file system."""
        argument = DEV_STATS.pack(1, 5, 0, *[0] * 5).ljust(DEV_STATS_BYTES, b"\0")
        return sum(DEV_STATS.unpack_from(call_ioctl(self._top, GET_DEV_STATS, argument, "read"))[3:])

    def find_damage(self, paths: Iterable[str] = (".",)) -> Iterator[str]:
        """Read everything below these paths, and yield the files and folders that cannot be read.

        Each is read in the snapshot that is the newest by then, so that none is kept from being deleted. An open file stays
        readable.
        """
        with suppress(FileNotFoundError), _open_descriptor(self._image, os.O_RDONLY) as image:
            os.posix_fadvise(image, 0, 0, os.POSIX_FADV_DONTNEED)
        pending_paths = list(paths)
        while pending_paths:
            path = pending_paths.pop()
            base = self._find_newest_subvolume()
            try:
                pending_paths += [os.path.normpath(f"{path}/{name}") for name in self._read_entry(base, path)]
            except OSError as error:
                if error.errno in DAMAGE_ERRNOS:
                    yield path
                elif error.errno == errno.ENOENT and self._find_newest_subvolume() != base:
                    pending_paths.append(path)
                elif error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENAMETOOLONG):
                    raise

    def _find_newest_subvolume(self) -> Path:
        """Return the path of the newest snapshot, or of the live data if there is none."""
        return self._top / (self._newest() or "live")

    def _read_entry(self, base: Path, path: str) -> list[str]:
        """Return the names in a folder, or read a file through and return no names. Only files of the volume are opened,
        whatever links a service has made.

        `path` is relative to `base`, the root of the data that is checked. An entry on another device than `base` is
        skipped.
        """
        with _open_descriptor(base / path, os.O_PATH | os.O_NOFOLLOW) as descriptor:
            status = os.fstat(descriptor)
            descriptor_path = Path(f"/proc/self/fd/{descriptor}")
            if status.st_dev != base.stat().st_dev:
                return []
            if stat.S_ISDIR(status.st_mode):
                return [entry.name for entry in descriptor_path.iterdir()]
            if stat.S_ISREG(status.st_mode):
                with _open_descriptor(descriptor_path, os.O_RDONLY) as file:
                    self._read_file(file)
        return []

    def _read_file(self, file: int) -> None:
        """Read all data of an open file from the card, with pauses, so that damage raises OSError."""
        os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)
        offset = 0
        took_s = 0.0
        while (offset := _seek_next_data(file, offset)) >= 0:
            began_s = time.monotonic()
            length = len(os.pread(file, PIECE_BYTES, offset))
            os.posix_fadvise(file, offset, PIECE_BYTES, os.POSIX_FADV_DONTNEED)  # the memory is for the services
            took_s = time.monotonic() - began_s
            self._rest(REST_RATIO * took_s)
            if not length:
                return
            offset += length


class MirrorFile:
    """The file below a mirrored volume. Every method raises OSError."""

    def __init__(self, path: Callable[[], Path], rest: Callable[[float], None] = time.sleep) -> None:
        self._path = path
        self._rest = rest

    def count_blocks(self) -> int:
        """Return how many blocks of the mirror's file are compared between the nodes."""
        return count_data_blocks(self._path().stat().st_size)

    def digest(self, block: int) -> str:
        """Read one block of the mirror's file past the cache, rest to spare the card, and return the block's hash.

        The result is an empty string if the read fails because the storage is damaged. Other failures raise OSError.
        """
        began_s = time.monotonic()
        with _open_descriptor(self._path(), os.O_RDONLY) as file:
            cache_advice = (block * BLOCK_BYTES, BLOCK_BYTES, os.POSIX_FADV_DONTNEED)
            os.posix_fadvise(file, *cache_advice)
            try:
                content = os.pread(file, BLOCK_BYTES, block * BLOCK_BYTES)
            except OSError as error:
                if error.errno in DAMAGE_ERRNOS:
                    return ""
                raise
            os.posix_fadvise(file, *cache_advice)
        digest = hashlib.blake2b(content, digest_size=16).hexdigest()
        self._rest(time.monotonic() - began_s)  # the other node's reading is a rest too
        return digest


class CheckFile:
    """What the last check of a volume has found. It is only a reminder: without it the volume is checked again."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def load(self) -> CheckRecord:
        """Return the saved outcome of the last damage check, or an empty record if there is no readable one."""
        with suppress(OSError, ValueError, TypeError):
            return from_plain(CheckRecord, json.loads(self._path.read_bytes()))
        return CheckRecord()

    def save(self, record: CheckRecord) -> None:
        """Replace the saved outcome of the last damage check. Raises OSError."""
        write_atomically(self._path, json.dumps(to_plain(record)).encode(), 0o644, durable=True)


@contextmanager
def _open_descriptor(path: Path, flags: int) -> Iterator[int]:
    """Yield a descriptor of the path, and close it after the block.

    `flags` are those of `os.open`.
    """
    descriptor = os.open(path, flags)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _seek_next_data(file: int, offset: int) -> int:
    """Return the next offset with data from `offset` on, skipping the holes of a sparse file, or -1 at its end."""
    try:
        return os.lseek(file, offset, os.SEEK_DATA)
    except OSError as error:
        if error.errno == errno.ENXIO:
            return -1
        raise
