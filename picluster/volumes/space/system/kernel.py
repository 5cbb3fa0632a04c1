"""The ioctls of btrfs and of loop devices that concern space (linux/btrfs.h, btrfs_tree.h, fs.h and loop.h).

All functions raise OSError.
"""

from __future__ import annotations

import errno
import os
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from picluster.volumes.remote.copies import open_descriptor
from picluster.volumes.space.sizing import Chunk
from picluster.volumes.system.btrfs_kernel import call_descriptor

RESIZE = 0x5000_9403
TREE_SEARCH = 0xD000_9411
INO_LOOKUP = 0xD000_9412
DEV_INFO = 0xD000_941E
DEDUPE_RANGE = 0xC018_9436
LOOP_SET_CAPACITY = 0x4C07
ARGUMENT_BYTES = 4096
DEVICE_PATH_OFFSET = 3072
SEARCH_KEY = struct.Struct("=7Q3I36x")
SEARCH_HEADER = struct.Struct("=3Q2I")
CHUNK = struct.Struct("<Q16xQ12xH2x")
STRIPE = struct.Struct("<8xQ16x")
DEDUPE = struct.Struct("=QQH6xqQQi4x")
CHUNK_TREE = 3
CHUNK_ITEM = 228
SYSTEM_OR_METADATA = 0b110
MAX_UINT64 = (1 << 64) - 1


class Device(NamedTuple):
    chunk_bytes: int
    size_bytes: int
    path: str


class TreeItem(NamedTuple):
    """An item of a btrfs tree."""

    number: int
    offset: int
    content: bytes


def call_ioctl(descriptor: int, request: int, argument: bytes = b"") -> bytes:
    """Call an ioctl with the argument padded by zeros, and return the argument as the kernel has left it.

    `request` is the ioctl's number, and `descriptor` the open file on which it acts. Raises OSError.
    """
    return call_descriptor(descriptor, request, argument.ljust(ARGUMENT_BYTES, bytes(1)))


def read_identity(top: int) -> bytes:
    """Return the UUID of the device. That of the file system is replaced while a clone of it is mounted.

    `top` is an open descriptor of the file system's mount point.
    """
    return call_ioctl(top, DEV_INFO, struct.pack("=Q", 1))[8:24]


def read_device(top: int) -> Device:
    """Return the allocated bytes, the size and the path of a btrfs file system's device. The kernel answers from memory, and
    waits for no transaction.

    `top` is an open descriptor of the file system's mount point.
    """
    answer = call_ioctl(top, DEV_INFO, struct.pack("=Q", 1))
    chunk_bytes, size_bytes = struct.unpack_from("=24xQQ", answer)
    return Device(chunk_bytes, size_bytes, os.fsdecode(answer[DEVICE_PATH_OFFSET:].partition(b"\0")[0]))


def read_chunks(top: int) -> list[Chunk]:
    """Return the chunks in the order in which they lie in the file.

    `top` is an open descriptor of the file system's mount point.
    """
    chunks = []
    for item in search_tree(top, CHUNK_ITEM, tree=CHUNK_TREE):
        length, kind, _ = CHUNK.unpack_from(item.content)
        for (start,) in STRIPE.iter_unpack(item.content[CHUNK.size :]):
            chunks.append(Chunk(start, start + length, bool(kind & SYSTEM_OR_METADATA)))
    return sorted(chunks)


def resize_file_system(top: int, size_bytes: int) -> None:
    """Resize a btrfs file system, which moves the chunks beyond the new size, and commits. After a failure the size is as
    before.

    `top` is an open descriptor of the file system's mount point.
    """
    call_ioctl(top, RESIZE, bytes(8) + str(size_bytes).encode())
    if read_device(top).size_bytes != size_bytes:  # a balance prevents it, without an errno
        raise OSError(errno.EBUSY, os.strerror(errno.EBUSY))


def update_loop_capacity(top: int) -> None:
    """Make the loop device below a file system adopt the present length of its file.

    `top` is an open descriptor of the file system's mount point.
    """
    with open_descriptor(Path(read_device(top).path)) as device:
        call_ioctl(device, LOOP_SET_CAPACITY)


def search_tree(descriptor: int, kind: int, *, tree: int = 0, number: int = 0, since: int = 0) -> Iterator[TreeItem]:
    """Yield the items of one kind, by default from the descriptor's subvolume. `number` selects an inode. Blocks of the tree
    that are older than the transaction `since` are not read."""
    item_number = number
    item_kind = kind
    offset = 0
    while True:
        key = SEARCH_KEY.pack(
            tree, item_number, number or MAX_UINT64, offset, MAX_UINT64, since, MAX_UINT64, item_kind, kind, ARGUMENT_BYTES
        )
        answer = call_ioctl(descriptor, TREE_SEARCH, key)
        count = SEARCH_KEY.unpack_from(answer)[-1]
        if not count:
            return
        position = SEARCH_KEY.size
        for _ in range(count):
            _, item_number, offset, item_kind, length = SEARCH_HEADER.unpack_from(answer, position)
            position += SEARCH_HEADER.size + length
            if item_kind == kind:
                yield TreeItem(item_number, offset, answer[position - length : position])
        if offset == MAX_UINT64:
            item_kind += 1
            offset = 0
        else:
            offset += 1


def find_path(subvolume: int, inode: int) -> str:
    answer = call_ioctl(subvolume, INO_LOOKUP, struct.pack("=QQ", 0, inode))
    return os.fsdecode(answer[16:].partition(b"\0")[0]).rstrip("/")


def share_if_equal(source: int, target: int, offset: int, length: int) -> bool:
    """Give a range of the target the extents at the start of the source, if both have the same content; return whether they
    had. The kernel compares and replaces under one lock (man 2 ioctl_fideduperange).

    The range has `length` bytes, and begins at `offset` in the target. Both files are given as descriptors. Raises OSError.
    """
    answer = call_ioctl(source, DEDUPE_RANGE, DEDUPE.pack(0, length, 1, target, offset, 0, 0))
    status = DEDUPE.unpack_from(answer)[-1]
    if status < 0:
        raise OSError(-status, os.strerror(-status))
    return not status
