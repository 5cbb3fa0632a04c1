"""Makes a write to the path of a closed volume fail, which would otherwise land on the card and never be copied.

The folder below the mount is immutable while the replicator runs, whether the volume is open or not. So a takeover has
nothing to do for it, and there is no moment after an unmount in which it is writable. A read-only mount would also cover
files that the folder has already, but earlier releases would take it for a disk of the owner, and not open the volume.

Whoever changes the node clears the immutable flag (man 2 ioctl_iflags) first, in `picluster.provision.remote.lock`, so no
step has to know of it.

A flag outlasts a power cut, so each has a note, which is synced before it is set and deleted after it is cleared.
A flag without a note is the owner's.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from picluster.core.model.containers import Volume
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


PACKAGE_FOLDERS = ("ftp", "tftp")
"""Debian's FTP and TFTP servers have these folders in /srv."""


def find_guarded_name(path: str) -> str:
    """Return the name of a folder directly in /srv that may be made immutable. Return an empty string for a path that may
    belong to a package, whose upgrade would fail at `chown`."""
    folder = Path(path)
    return folder.name if folder.parent == Path("/", PARENT) and folder.name not in PACKAGE_FOLDERS else ""


class WriteGuard:
    """Keeps the folders below the mounts of volumes immutable. A failure is logged, and stops no service."""

    def __init__(self, has_data: Callable[[Volume], bool], log: Callable[[str], None], root: Path = Path("/")) -> None:
        """Begin with no folder protected. `has_data` says whether this node has a copy; until then the owner may put the
        initial data into the folder."""
        self._has_data = has_data
        self._log = log
        self._root = root
        self._lock = threading.Lock()
        self._protected_names: set[str] = set()
        self._failed_names: set[str] = set()
        """The folders that could not be protected. They are not tried again, since each attempt writes to the card."""
        self._has_ended = False

    def renew(self, volume: Volume) -> None:
        """Make the folder below the volume's mount immutable, if this node has a copy and the path is one that is guarded.

        Call this regularly, since each change of the node clears the flag. A failure to set it is logged, and that folder is
        not tried again.
        """
        name = find_guarded_name(volume.path)
        if not name or name in self._failed_names:
            return
        try:
            if (name in self._protected_names and (self._root / NOTES / name).exists()) or not self._has_data(volume):
                return
        except (OSError, VolumeError):
            return  # the replicator's poll of the volume reports storage that is missing or fails
        with self._lock:
            try:
                if not self._has_ended and (self._root / PARENT / name).exists() and protect(self._root, name):
                    self._protected_names.add(name)
            except OSError as error:
                self._failed_names.add(name)
                self._log(f"{volume.path} stays writable while {volume.name} is closed: {error.strerror}")

    def end(self) -> None:
        """Make all protected folders writable again, and protect no more. The next replicator may have other volumes."""
        with self._lock:
            self._has_ended = True
            try:
                unprotect_all(self._root)
            except VolumeError as error:
                self._log(str(error))
