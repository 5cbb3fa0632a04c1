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

from picluster.core.system.files import force_names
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
    """Make this folder of `PARENT` immutable. Returns False while the node is being changed. Raises OSError."""
    note = root / NOTES / name
    with suppress(BlockingIOError), _locked(root), _below_mounts(root, name) as folder:
        flags = _read_flags(folder)
        if not flags & IMMUTABLE:
            note.parent.mkdir(exist_ok=True)
            note.touch()
            force_names(note.parent)
            force_names(note.parent.parent)
            try:
                fcntl.ioctl(folder, SET_FLAGS, struct.pack("I", flags | IMMUTABLE))
            except OSError:
                note.unlink()
                raise
        return True
    return False


def unprotect_all(root: Path) -> None:
    """Raises VolumeError."""
    for note in sorted((root / NOTES).glob("*")):
        try:
            with suppress(FileNotFoundError, NotADirectoryError), _below_mounts(root, note.name) as folder:
                fcntl.ioctl(folder, SET_FLAGS, struct.pack("I", _read_flags(folder) & ~IMMUTABLE))
                os.fsync(folder)
            note.unlink(missing_ok=True)
        except OSError as error:
            raise VolumeError(f"/{PARENT}/{note.name} cannot be made writable ({error.strerror}). Check dmesg") from error


@contextmanager
def _locked(root: Path) -> Iterator[None]:
    descriptor = os.open(root / LOCK, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    try:
        fcntl.lockf(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
        yield
    finally:
        os.close(descriptor)


@contextmanager
def _below_mounts(root: Path, name: str) -> Iterator[int]:
    """The folder itself, also while its volume is open: a clone of the parent's mount has no others (man 2 open_tree)."""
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
    return int(struct.unpack("I", fcntl.ioctl(folder, GET_FLAGS, bytes(4)))[0])
