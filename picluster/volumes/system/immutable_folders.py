"""Sets and clears the immutable flag of the folder over which a copied volume is mounted (man 2 ioctl_iflags).

Whoever changes the node clears it first (`picluster.provision.remote.lock`), so no step has to know of it.

A flag outlasts a power cut, so each has a note, which is synced before it is set and deleted after it is cleared.
A flag without a note is the owner's.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import struct
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from picluster.core.portable.atomic import sync_directory
from picluster.errors import VolumeError

PARENT = "srv"
NOTES = "var/lib/picluster-volumes/_immutable"
LOCK = "run/picluster-provision.lock"
GET_FLAGS = 0x8000_6601 | struct.calcsize("l") << 16
SET_FLAGS = 0x4000_6602 | struct.calcsize("l") << 16
IMMUTABLE = 0x10
OPEN_TREE = 428
OPEN_TREE_CLONE = 1


def protect(root: Path, name: str) -> bool:
    """Make the folder with this name in /srv immutable, note that for `unprotect_all`, and return True.

    A folder that is immutable already gets no note. Returns False, and does nothing, while the node is being changed. `root`
    is the node's root directory. Raises OSError.
    """
    note = root / NOTES / name
    with suppress(BlockingIOError), _hold_provision_lock(root), _open_underlying_folder(root, name) as folder:
        flags = _read_flags(folder)
        if not flags & IMMUTABLE:
            note.parent.mkdir(exist_ok=True)
            note.touch()
            sync_directory(note.parent)
            sync_directory(note.parent.parent)
            try:
                fcntl.ioctl(folder, SET_FLAGS, struct.pack("I", flags | IMMUTABLE))
            except OSError:
                note.unlink()
                raise
        return True
    return False


def unprotect_all(root: Path) -> None:
    """Clear the immutable flag of every folder on which `protect` has set it. Raises VolumeError.

    The notes that list these folders are deleted. `root` is the root of the node's file system, usually `/`.
    """
    for note in sorted((root / NOTES).glob("*")):
        try:
            with suppress(FileNotFoundError, NotADirectoryError), _open_underlying_folder(root, note.name) as folder:
                fcntl.ioctl(folder, SET_FLAGS, struct.pack("I", _read_flags(folder) & ~IMMUTABLE))
                os.fsync(folder)
            note.unlink(missing_ok=True)
        except OSError as error:
            raise VolumeError(f"/{PARENT}/{note.name} cannot be made writable ({error.strerror}). Check dmesg") from error


@contextmanager
def _hold_provision_lock(root: Path) -> Iterator[None]:
    """Keep provisioning out during this block, by a shared lock. Raises BlockingIOError if the node is being changed.

    `root` is the root of the node's file system, usually `/`.
    """
    descriptor = os.open(root / LOCK, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    try:
        fcntl.lockf(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
        yield
    finally:
        os.close(descriptor)


@contextmanager
def _open_underlying_folder(root: Path, name: str) -> Iterator[int]:
    """Yield a descriptor of a folder in /srv itself, even while a volume is mounted over it. A clone of the parent's mount
    has no other mounts (man 2 open_tree).

    `root` is the root of the node's file system, usually `/`.
    """
    path = os.fsencode((root / PARENT).absolute())
    parent = ctypes.CDLL(None, use_errno=True).syscall(OPEN_TREE, -1, path, OPEN_TREE_CLONE | os.O_CLOEXEC)
    if parent < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    with ExitStack() as stack:
        stack.callback(os.close, parent)
        folder = os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
        stack.callback(os.close, folder)
        yield folder


def _read_flags(folder: int) -> int:
    """Return the inode flags of an open folder, as `lsattr` shows them."""
    return int(struct.unpack("I", fcntl.ioctl(folder, GET_FLAGS, bytes(4)))[0])
