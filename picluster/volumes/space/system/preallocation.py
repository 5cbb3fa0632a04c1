"""Turns the space that a program has reserved with `fallocate` into holes, before a snapshot is taken.

After a snapshot btrfs no longer writes into such space, but keeps it until the last block is replaced, so the file needs its
size twice.

The program may write meanwhile. So ranges are replaced only by deduplication, which never changes content or times.
"""

from __future__ import annotations

import os
import struct
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from picluster.volumes.remote.copies import open_descriptor
from picluster.volumes.space.sizing import MIB
from picluster.volumes.space.system import kernel

EXTENT_ITEM = 108
EXTENT = struct.Struct("<20xBQ16xQ")
"""These are `type`, `disk_bytenr` and `num_bytes` of struct btrfs_file_extent_item."""
WRITTEN = 1
PREALLOCATED = 2
GET_FLAGS = 0x8000_6601 | struct.calcsize("l") << 16
SET_FLAGS = 0x4000_6602 | struct.calcsize("l") << 16
NO_COPY_ON_WRITE = 0x80_0000
LEAST_BYTES = MIB
PIECE_BYTES = 4 * MIB
SECTOR_BYTES = 4096
PASSES = 4


class Extent(NamedTuple):
    inode: int
    offset: int
    kind: int
    allocation: int
    """btrfs frees an allocation only as a whole."""
    length: int


def release_preallocated(live: Path, since: int) -> None:
    """Turn preallocated space into holes, in the files that have changed in or after the transaction `since`.

    A failure costs only space, and is not raised: a file may be deleted, shortened or immutable, and the volume may be full.
    `live` is the subvolume with the data in use. Files with less than `LEAST_BYTES` of such space are left alone.
    """
    with suppress(OSError), open_descriptor(live) as subvolume:
        unwritten_by_inode: Counter[int] = Counter()
        for extent in _read_extents(subvolume, since=since):
            if extent.kind == PREALLOCATED:
                unwritten_by_inode[extent.inode] += extent.length
        for inode, unwritten_bytes in unwritten_by_inode.items():
            if unwritten_bytes >= LEAST_BYTES:
                with suppress(OSError):
                    _release_file(live, subvolume, inode)


def _read_extents(subvolume: int, inode: int = 0, since: int = 0) -> Iterator[Extent]:
    """Yield the file extents of a subvolume, or of one inode. Parts of the tree older than the transaction `since` are
    skipped."""
    for item in kernel.search_tree(subvolume, EXTENT_ITEM, number=inode, since=since):
        if len(item.content) == EXTENT.size:
            yield Extent(item.number, item.offset, *EXTENT.unpack(item.content))


def _release_file(live: Path, subvolume: int, inode: int) -> None:
    """Turn the preallocated space of one file into holes, in several passes if the program writes meanwhile.

    The file is the one with the number `inode` in the subvolume at `live`, of which `subvolume` is an open descriptor.
    Nothing happens if its path now leads to something else.
    """
    # The program may have put a link or a device there since, so nothing is opened before it is known to be that file.
    with open_descriptor(live / kernel.find_path(subvolume, inode), os.O_PATH | os.O_NOFOLLOW) as handle:
        status = os.fstat(handle)
        if (status.st_dev, status.st_ino) != (os.fstat(subvolume).st_dev, inode):
            return
        with open_descriptor(Path(f"/proc/self/fd/{handle}"), os.O_RDONLY | os.O_NONBLOCK) as file:
            allocations = _choose_allocations(list(_read_extents(subvolume, inode)), status.st_size)
            for _ in range(PASSES if allocations else 0):
                os.fdatasync(file)  # until then, what was written still counts as preallocated
                extents = [extent for extent in _read_extents(subvolume, inode) if extent.allocation in allocations]
                if _replace_extents(live.parent, file, extents):
                    return


def _choose_allocations(extents: list[Extent], size_bytes: int) -> set[int]:
    """Return the allocations with preallocated space that can be freed. Deduplication cannot reach beyond the end of a file,
    so an allocation that does is left out.

    `size_bytes` is the length of the file that has these extents.
    """
    unwritten = [extent for extent in extents if extent.kind == PREALLOCATED]
    beyond_end = {extent.allocation for extent in unwritten if extent.offset + extent.length >= size_bytes + SECTOR_BYTES}
    return {extent.allocation for extent in unwritten} - beyond_end


def _replace_extents(top: Path, file: int, extents: list[Extent]) -> bool:
    """Replace unwritten extents by holes, and written ones by copies. Return whether none has changed meanwhile.

    `top` is a folder on the same file system, in which a temporary file is made for the replacements.
    """
    is_complete = True
    size_bytes = os.fstat(file).st_size
    flags = struct.unpack_from("=I", kernel.call_ioctl(file, GET_FLAGS))[0] & NO_COPY_ON_WRITE
    with open_descriptor(top, os.O_TMPFILE | os.O_RDWR) as source:
        kernel.call_ioctl(source, SET_FLAGS, struct.pack("=I", flags))  # both files have checksums, or neither
        for extent in sorted(extents, key=lambda extent: (extent.allocation, extent.kind == WRITTEN)):
            end = min(extent.offset + extent.length, size_bytes)
            for offset in range(extent.offset, end, PIECE_BYTES):
                length = min(PIECE_BYTES, end - offset)
                os.ftruncate(source, length)
                if extent.kind == WRITTEN:
                    os.pwrite(source, os.pread(file, length, offset), 0)
                is_complete &= kernel.share_if_equal(source, file, offset, length)
                if extent.kind == WRITTEN:
                    os.ftruncate(source, 0)
    return is_complete
