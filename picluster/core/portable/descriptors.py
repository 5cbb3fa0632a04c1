"""Opens, locks, reads and syncs files by their descriptors. All functions raise OSError."""

from __future__ import annotations

import os
import sys
import time
from contextlib import suppress
from pathlib import Path

from picluster.core.portable.permissions import OPEN_TO_OTHERS, is_private

if sys.platform == "win32":
    from picluster.core.portable import windows_security
else:
    import fcntl


RETRY_S = 0.1
REPLACE_TRIES = 20


def open_file(path: Path, flags: int, mode: int = 0o666) -> int:
    """`os.open` as on POSIX: line ends are not translated, the mode decides whether others may read a new file, and the file
    can be renamed while it is open."""
    if sys.platform == "win32":
        return windows_security.open_file(path, flags, private=not mode & OPEN_TO_OTHERS)
    return os.open(path, flags, mode)


def first_mode(original: Path) -> int:
    """The mode with which to create a replacement for this file. `copy_access` completes it."""
    return 0o666 if sys.platform == "win32" and not is_private(original) else 0o600


def copy_access(original: Path, descriptor: int) -> None:
    """Give a replacement the owner and mode of the original."""
    if sys.platform != "win32":
        like = original.stat()
        if (like.st_uid, like.st_gid) != (os.geteuid(), os.getegid()):
            with suppress(PermissionError):  # only root can give files away; else it belongs to this user
                os.fchown(descriptor, like.st_uid, like.st_gid)
        os.fchmod(descriptor, like.st_mode & 0o7777)


def link_new(finished: Path, path: Path) -> None:
    """Give a file a name that must not exist yet. Its former name may remain."""
    if sys.platform == "win32":
        finished.rename(path)  # which never replaces a file there
    else:
        path.hardlink_to(finished)


def replace(finished: Path, path: Path) -> None:
    """Give a file the name of another one. Windows refuses while a program has that open, such as a virus scanner."""
    for _ in range(REPLACE_TRIES if sys.platform == "win32" else 0):
        with suppress(PermissionError):
            finished.replace(path)
            return
        time.sleep(RETRY_S)
    finished.replace(path)


def sync_directory(directory: Path) -> None:
    """Bring the names in it to the disk. Windows has no call for that."""
    if sys.platform != "win32":
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def lock(descriptor: int, *, wait: bool = False) -> bool:
    """Lock the file until it is closed, or its process ends. False if another process has the lock."""
    while not _locked(descriptor):
        if not wait:
            return False
        time.sleep(RETRY_S)
    return True


def _locked(descriptor: int) -> bool:
    with suppress(BlockingIOError):
        if sys.platform != "win32":
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return sys.platform != "win32" or windows_security.lock(descriptor)
    return False


def read_at(descriptor: int, length: int, offset: int) -> bytes:
    """Like `os.pread`, but for one thread at a time, since it may move the file's position."""
    if sys.platform == "win32":
        os.lseek(descriptor, offset, os.SEEK_SET)
        return os.read(descriptor, length)
    return os.pread(descriptor, length, offset)


def write_at(descriptor: int, data: bytes | memoryview, offset: int) -> None:
    """Write all of it. For one thread at a time."""
    os.lseek(descriptor, offset, os.SEEK_SET)
    rest = memoryview(data)
    while rest:
        rest = rest[os.write(descriptor, rest) :]
