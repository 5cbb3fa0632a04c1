"""Changes the size of a mounted volume's file, as `picluster.volumes.space.sizing` decides.

A power cut may come at any moment. So the file is long enough on the card before btrfs grows, and it is cut only to a size
that btrfs has committed.
"""

from __future__ import annotations

import errno
import fcntl
import os
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import Volume
from picluster.core.model.volume_space import APP_RESERVE_BYTES, CARD_RESERVE_BYTES, LEAST_GROWN_MB, Space
from picluster.core.system.programs import space_of
from picluster.errors import VolumeError
from picluster.volumes.remote.copies import open_descriptor
from picluster.volumes.rules.space_ranks import Concession, Rank, decide_concession
from picluster.volumes.space import sizing
from picluster.volumes.space.sizing import MIB, Chunk, Usage
from picluster.volumes.space.system import kernel
from picluster.volumes.system.btrfs_kernel import find_allocation_folder
from picluster.volumes.system.reserved_files import OWN_SIZE, SPARE_BYTES, STAT_BLOCK, read_own_size, reserve

SECTOR_BYTES = 4096
SUPERBLOCK_OFFSET = 64 << 10
LAST_SUPERBLOCK_OFFSET = 256 << 30
"""Each commit writes a copy of the superblock there, if the file system is that large."""
SUPERBLOCK = struct.Struct("<209xQ50x16s")
"""These are `total_bytes` and `uuid` of `dev_item` in struct btrfs_super_block."""
FIRST_SIZE_BYTES = 960 * MIB
UNUSED_CHUNK_BYTES = 20 * MIB
"""mkfs.btrfs makes chunks of this sum."""
RESERVING = threading.Lock()
"""The lock that keeps two volumes from counting on the same free space."""


def measure_room(place: Path | int) -> int:
    """Return what volumes may still take from the card; less than zero if its reserve is in use. Raises OSError.

    `place` is any path or open descriptor on the card. The result is in bytes.
    """
    card = os.statvfs(place)
    return card.f_bavail * card.f_frsize - CARD_RESERVE_BYTES


def compute_withheld_bytes(rank: Rank) -> int:
    """Return how much of the card's room a volume of this rank may not take."""
    return 0 if decide_concession(rank, Rank.RUNNING_APP) is Concession.NONE else APP_RESERVE_BYTES


def measure_usage(file: Path | int, top: int) -> Usage:
    """Return the total, reserved, allocated and used size of the file system in `file`. `top` is a descriptor of its mount
    point. Raises OSError."""
    device = kernel.read_device(top)
    file_system = os.statvfs(top)
    blocks_bytes = os.stat(file).st_blocks * STAT_BLOCK  # noqa: PTH116  it may be a descriptor
    # The blocks include the card's own tables for the file.
    reserved_bytes = device.size_bytes if blocks_bytes >= device.size_bytes else sizing.round_down(blocks_bytes)
    return Usage(
        device.size_bytes,
        reserved_bytes,
        device.chunk_bytes,
        (file_system.f_blocks - file_system.f_bfree) * file_system.f_frsize,
    )


def measure_space(volume: Volume, top: Path) -> Space:
    """Return the used and free space of a volume. For a growing one, the card's room counts as free. Raises VolumeError.

    That room also counts while it is not offered, as during shrinking. Otherwise a large volume would look nearly full then,
    and lose the data that is deleted when space is short. `top` is the mount point of the volume's btrfs file system.
    """
    space = space_of(top)
    if not volume.grows or space.is_full:
        return space
    try:
        file = top.with_name(f"{volume.name}.btrfs")
        free_bytes = file.stat().st_blocks * STAT_BLOCK + max(0, measure_room(file)) - space.used_bytes
    except OSError:  # it is on a disk
        return space
    return Space(space.used_bytes, free_bytes) if free_bytes > space.free_bytes + sizing.WORKING_BYTES else space


def apply_size(volume: Volume, file: Path) -> None:
    """Resize a mounted volume: to the card's room if it grows by itself, and else up to its configured size. Raises
    VolumeError."""
    with open_image(file) as image:
        if volume.grows:
            image.offer_room()
        else:
            image.enlarge(volume.size_mb * MEGABYTE)
            if 0 < read_own_size(file) < volume.size_mb * MEGABYTE:
                os.setxattr(file, OWN_SIZE, b"%d" % (volume.size_mb * MEGABYTE))


@contextmanager
def open_image(file: Path, rank: Rank = Rank.RUNNING_APP) -> Iterator[Image]:
    """Lock the file of a volume, which is mounted beside it, and yield it for resizing within the room of its `rank`. Raises
    VolumeError, also for an OSError in the block."""
    try:
        with open_descriptor(file, os.O_RDWR) as descriptor:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            with open_descriptor(file.with_suffix("")) as top:
                if not file.with_suffix("").is_mount() or kernel.read_identity(top) != _read_superblock(descriptor)[1]:
                    raise VolumeError(f"{file} is not mounted")
                yield Image(file, descriptor, top, rank)
    except OSError as error:
        raise VolumeError(f"{file} cannot be resized: {error.strerror}") from error


class Image:
    """The locked file of a volume. Its methods raise OSError."""

    def __init__(self, path: Path, file: int, top: int, rank: Rank) -> None:
        self._path = path
        self._file = file
        self._top = top
        self._rank = rank

    def measure_own_room(self) -> int:
        """Return the bytes that this volume may still take from the card, which may be less than zero."""
        return measure_room(self._file) - compute_withheld_bytes(self._rank)

    def measure(self) -> Usage:
        return measure_usage(self._file, self._top)

    def offer_room(self, owed_by_others: Callable[[], int] = lambda: 0) -> bool:
        """Reserve the existing chunks on the card, and resize the file system to include the card's free room.

        Returns whether the card could hold all chunks; if not, no room is offered. `owed_by_others` returns the bytes that
        other volumes have yet to reserve, which do not count as room.
        """
        if self.measure().chunk_bytes <= UNUSED_CHUNK_BYTES and self.measure_own_room() > FIRST_SIZE_BYTES:
            self._make_first_chunks()
        is_reserved = self._reserve_chunks(sizing.MARGIN_BYTES)
        room_bytes = self.measure_own_room() - owed_by_others() if is_reserved else 0
        self._resize_without_moving(sizing.choose_size(self.measure(), room_bytes))
        self.limit_chunk_size()
        return is_reserved

    def withdraw_offer(self, margin_bytes: int = sizing.MARGIN_BYTES) -> None:
        """Shrink the file system to what is reserved on the card, so that it needs no watch.

        Its chunks are reserved first, and `margin_bytes` beyond them as far as the card has room.
        """
        self._reserve_chunks(margin_bytes)
        self._resize_without_moving(self.measure().reserved_bytes)

    def enlarge(self, size_bytes: int) -> None:
        """Grow the file and its file system to at least this size, all of it reserved. Raises VolumeError if the card has no
        room for that."""
        usage = self.measure()
        if usage.size_bytes > max(size_bytes, usage.reserved_bytes):  # it grew by itself until now
            self.withdraw_offer(0)
        self._truncate_file(max(size_bytes, self.measure().size_bytes))
        with RESERVING:
            reserve(self._path, size_bytes if size_bytes >= LEAST_GROWN_MB * MEGABYTE else 0)
        self.resize(os.fstat(self._file).st_size)

    def shrink_one_step(self) -> bool:
        """Give some space back to the card, and return whether there was any. Nothing is offered afterwards."""
        size_bytes = sizing.choose_smaller_size(self.measure(), kernel.read_chunks(self._top)[-1])
        if size_bytes is not None:
            self.resize(size_bytes)
        return size_bytes is not None

    def resize(self, size_bytes: int) -> None:
        """Set the size of the file system and the length of the file. This reserves no space for data.

        The file system keeps its size if `size_bytes` is below `LEAST_GROWN_MB`, or adds less than a sector.
        """
        present_bytes = kernel.read_device(self._top).size_bytes
        if 0 <= size_bytes - present_bytes < SECTOR_BYTES or size_bytes < LEAST_GROWN_MB * MEGABYTE:
            self._truncate_file(present_bytes)  # a power cut may have come before that
            return
        if size_bytes > present_bytes:
            os.ftruncate(self._file, max(size_bytes, os.fstat(self._file).st_size))
            if size_bytes > LAST_SUPERBLOCK_OFFSET:
                os.posix_fallocate(self._file, LAST_SUPERBLOCK_OFFSET, SECTOR_BYTES)
            os.fsync(self._file)
            kernel.update_loop_capacity(self._top)
        kernel.resize_file_system(self._top, size_bytes - size_bytes % SECTOR_BYTES)
        self._truncate_file(size_bytes)

    def limit_chunk_size(self) -> int:
        """Ask btrfs for small chunks until the next mount, and return the most bytes that a new chunk has. If the kernel
        refuses, that is its default size."""
        folder = find_allocation_folder(self._path.with_suffix(""))
        size_bytes = min(sizing.DEFAULT_CHUNK_BYTES, kernel.read_device(self._top).size_bytes // 10)
        for kind in ("data", "metadata", "mixed"):
            # The kernel refuses where chunks are smaller anyway, and /sys may be read-only. Larger chunks only waste space.
            with suppress(OSError):
                Path(folder, kind, "chunk_size").write_bytes(b"%d" % sizing.SMALL_CHUNK_BYTES)
                size_bytes = sizing.SMALL_CHUNK_BYTES
        return max(size_bytes, sizing.SMALL_CHUNK_BYTES)

    def _resize_without_moving(self, size_bytes: int) -> None:
        """Resize the file system, but not below the end of its last chunk, so that no data has to move."""
        self.resize(max(size_bytes, kernel.read_chunks(self._top)[-1].end))

    def _truncate_file(self, size_bytes: int) -> None:
        """Shorten the file to this size, if it is longer and the file system's committed size fits."""
        if _read_superblock(self._file)[0] <= size_bytes <= os.fstat(self._file).st_size - SECTOR_BYTES:
            os.ftruncate(self._file, size_bytes)
            kernel.update_loop_capacity(self._top)

    def _reserve_chunks(self, margin_bytes: int) -> bool:
        """Reserve space on the card for all chunks and a margin, and return whether that succeeded.

        If the card cannot hold all chunks, those of metadata are reserved: a failed write there ends the file system.
        `margin_bytes` is wanted beyond the last chunk, and is cut to the card's room. The file system grows if the
        reservation is larger than it.
        """
        chunks = kernel.read_chunks(self._top)
        with RESERVING:
            usage = self.measure()
            wanted_bytes = sizing.choose_reservation(usage, chunks[-1].end, self.measure_own_room(), margin_bytes)
            card = os.statvfs(self._file)
            fits = wanted_bytes - usage.reserved_bytes <= max(0, card.f_bfree * card.f_frsize - SPARE_BYTES)
            if not fits or not self._reserve_range(Chunk(0, wanted_bytes)):
                for chunk in chunks:
                    if chunk.has_metadata:
                        self._reserve_range(chunk)
                return False
        if wanted_bytes > usage.size_bytes:
            self.resize(wanted_bytes)
        return True

    def _reserve_range(self, chunk: Chunk) -> bool:
        """Allocate a range of the file on the card. Return False if the card is full."""
        try:
            os.posix_fallocate(self._file, chunk.start, chunk.end - chunk.start)
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            return False
        return True

    def _make_first_chunks(self) -> None:
        """Have btrfs allocate small first chunks, which keep a small app within the first reservation.

        A chunk has at most a tenth of the file system, so these are made while that is small. Small and medium extents get a
        chunk each (fs/btrfs/block-group.c, size classes), and the file `anchor` keeps btrfs from deleting them while they
        are empty.
        """
        top = self._path.with_suffix("")
        self.resize(FIRST_SIZE_BYTES)
        with open_descriptor(top, os.O_TMPFILE | os.O_RDWR) as filler, (top / "anchor").open("wb") as anchor:
            os.posix_fallocate(filler, 0, 8 * MIB)  # the chunk that mkfs.btrfs has made
            os.posix_fallocate(anchor.fileno(), 0, MIB // 4)
            os.posix_fallocate(anchor.fileno(), MIB // 4, SECTOR_BYTES)


def _read_superblock(file: int) -> tuple[int, bytes]:
    """Return the committed size of the device, and its identity."""
    return SUPERBLOCK.unpack(os.pread(file, SUPERBLOCK.size, SUPERBLOCK_OFFSET).ljust(SUPERBLOCK.size, b"\0"))
