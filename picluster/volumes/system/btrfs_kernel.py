"""Asks btrfs by its ioctls (linux/btrfs.h), so that a round of copying starts no process. Functions raise VolumeError."""

from __future__ import annotations

import ctypes
import fcntl
import os
import struct
import threading
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from picluster.core.measures import NS_PER_S
from picluster.core.system.small_files import read_small
from picluster.errors import VolumeError
from picluster.volumes.remote.copies import GET_SUBVOL_INFO, open_descriptor

SYNC = 0x9408
SNAP_DESTROY = 0x5000_940F
SNAP_CREATE_V2 = 0x5000_9417
FS_INFO = 0x8400_941F
SUBVOL_RDONLY = 2
SEND_NO_FILE_DATA = 1
SUBVOLUME_INFO = struct.Struct("=Q272xQ56xQQ32xQI100x")
"""`treeid`, `generation`, `ctransid`, `otransid` and `otime` of struct btrfs_ioctl_get_subvol_info_args."""
SEND_ARGUMENTS = struct.Struct("=qQQQQ32x")
"""struct btrfs_ioctl_send_args. On 32-bit ARM the pointer is padded to eight bytes, so the layout is the same."""
SEND = 0x4048_9426
PIECE_BYTES = 1 << 18
_LIBC = ctypes.CDLL(None, use_errno=True)


class Transactions(NamedTuple):
    """The numbers of the transactions that touched a subvolume."""

    committed: int
    """On some kernels, such as Linux 6.1, it also rises when the subvolume is the parent of a snapshot that is received."""
    changed: int
    """The transaction of the last change, which may not be committed yet. Writes that are only in the page cache do not
    count, nor do those that a mount has replayed from the log (`btrfs_update_inode` in fs/btrfs/inode.c). A new snapshot has
    that of its source."""
    created: int


class Unwritten(NamedTuple):
    """What programs have written to a file system that is only in the page cache yet."""

    size_bytes: int
    is_exact: bool
    """A small file system has data and metadata in the same blocks, and then counts reservations for both."""


def call_descriptor(descriptor: int, request: int, argument: bytes | int) -> bytes:
    """Call an ioctl, and return the argument as the kernel has left it. Raises OSError.

    `fcntl.ioctl` stops all threads of Python during a call whose argument has over 1,024 bytes. A card that is busy would
    then stop the watch on leases and copies.
    """
    memory = ctypes.c_long(argument) if isinstance(argument, int) else ctypes.create_string_buffer(argument, len(argument))
    if _LIBC.ioctl(descriptor, ctypes.c_ulong(request), memory) < 0:  # Linux 6.1 answers GET_SUBVOL_INFO with more than 0
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return bytes(memory)


def call_ioctl(path: Path, request: int, argument: bytes | int, action: str) -> bytes:
    """Call an ioctl on a path, and return the argument as the kernel has left it. `action` completes "cannot be" in the
    VolumeError of a failure."""
    try:
        with open_descriptor(path) as descriptor:
            return call_descriptor(descriptor, request, argument)
    except OSError as error:
        raise VolumeError(f"{path} cannot be {action}: {error.strerror}") from error


def read_transactions(subvolume: Path) -> Transactions:
    """Return the numbers of the transactions that last committed, last changed and created a subvolume."""
    return Transactions(*_read_subvolume(subvolume)[1:4])


def read_creation_s(subvolume: Path) -> float:
    """Return when a subvolume or snapshot was created, in seconds since 1970."""
    seconds, nanoseconds = _read_subvolume(subvolume)[4:]
    return seconds + nanoseconds / NS_PER_S


def sync_file_system(path: Path) -> None:
    """Write all pending changes of the btrfs file system at this path. Nothing is written if nothing has changed."""
    call_ioctl(path, SYNC, 0, "synced")


def take_snapshot(source: Path, target: Path, *, read_only: bool) -> None:
    """Create `target` as a snapshot of the subvolume `source`. The kernel writes the page cache out first, and commits, so
    the snapshot has every write that has returned.

    Raises VolumeError.
    """
    try:
        with open_descriptor(source) as descriptor:
            argument = struct.pack("=q8xQ32x4040s", descriptor, SUBVOL_RDONLY * read_only, os.fsencode(target.name))
            call_ioctl(target.parent, SNAP_CREATE_V2, argument, "given a snapshot")
    except OSError as error:
        raise VolumeError(f"{source} cannot be read: {error.strerror}") from error


def delete_subvolume(subvolume: Path) -> None:
    argument = struct.pack("=8x4088s", os.fsencode(subvolume.name))
    call_ioctl(subvolume.parent, SNAP_DESTROY, argument, f"cleared of {subvolume.name}")


def send_snapshot(snapshot: Path, parent: Path | None, *, with_data: bool = True) -> Generator[bytes, None, None]:
    """Yield the stream of `btrfs send`. Closing the generator ends the kernel's work.

    The stream has the difference from `parent` to `snapshot`, or the whole snapshot if `parent` is None. Without
    `with_data`, it leaves out the content of files. A failure raises VolumeError at the end of the stream.
    """
    parent_id = ctypes.c_uint64(_read_subvolume(parent)[0] if parent else 0)
    clone_sources = (1, ctypes.addressof(parent_id)) if parent else (0, 0)
    flags = 0 if with_data else SEND_NO_FILE_DATA
    errors: list[VolumeError] = []
    reader, writer = os.pipe()

    def write_stream() -> None:
        try:
            call_ioctl(snapshot, SEND, SEND_ARGUMENTS.pack(writer, *clone_sources, parent_id.value, flags), "sent")
        except VolumeError as error:
            errors.append(error)
        finally:
            os.close(writer)

    with suppress(OSError):  # a small pipe only costs more switches between the threads
        fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, PIECE_BYTES)
    sending = threading.Thread(target=write_stream, daemon=True)
    sending.start()
    try:
        with os.fdopen(reader, "rb") as stream:
            while piece := stream.read(PIECE_BYTES):
                yield piece
    finally:
        sending.join()
    if errors:
        raise errors[0]


def find_allocation_folder(top: Path) -> str:
    """Return where the kernel shows the chunks of this file system (man 5 btrfs, "sysfs interface").

    `top` is the mount point of the file system.
    """
    digits = call_ioctl(top, FS_INFO, bytes(1_024), "read")[16:32].hex()
    return f"/sys/fs/btrfs/{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}/allocation"


def read_unwritten(top: Path) -> Unwritten | None:
    """Return how much written data of a file system is only in the page cache, or None if the kernel does not tell.

    `top` is the mount point of the file system.
    """
    folder = find_allocation_folder(top)
    with suppress(FileNotFoundError):
        return Unwritten(int(read_small(f"{folder}/data/bytes_may_use")), is_exact=True)
    with suppress(FileNotFoundError):
        reserved = int(read_small(f"{folder}/mixed/bytes_may_use"))
        return Unwritten(max(0, reserved - int(read_small(f"{folder}/global_rsv_reserved"))), is_exact=False)
    return None


def read_uncommitted_bytes(top: Path) -> int:
    """Return the size of the extents that are on the card, but not yet in the extent tree; 0 if the kernel does not tell.

    `top` is the mount point of the file system.
    """
    folder = find_allocation_folder(top)
    for kind in ("data", "mixed"):
        with suppress(FileNotFoundError):
            return int(read_small(f"{folder}/{kind}/bytes_reserved"))
    return 0


def _read_subvolume(subvolume: Path) -> tuple[int, ...]:
    """Return a subvolume's ID, the transactions that last committed, last changed and created it, and its time of
    creation."""
    return SUBVOLUME_INFO.unpack(call_ioctl(subvolume, GET_SUBVOL_INFO, bytes(SUBVOLUME_INFO.size), "read"))
