"""Opens, locks and reads files by their descriptors. All functions raise OSError."""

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


def open_file(path: Path | str, flags: int, mode: int = 0o666) -> int:
    """Open a file as `os.open` does on POSIX, also on Windows: line ends are not translated, the mode decides whether others
    may read a new file, and the file can be renamed while it is open."""
    if sys.platform == "win32":
        return windows_security.open_file(Path(path), flags, private=not mode & OPEN_TO_OTHERS)
    return os.open(path, flags, mode)


def choose_replacement_mode(original: Path) -> int:
    """Return the mode with which to create a replacement for this file. `copy_access` sets the final one.

    It is 0o600, except on Windows if `original`, the file to replace, is not private: then it is 0o666.
    """
    return 0o666 if sys.platform == "win32" and not is_private(original) else 0o600


def copy_access(original: Path, descriptor: int) -> None:
    """Give the open file `descriptor` the mode of the original, and its owner if this user may. Do nothing on Windows."""
    if sys.platform != "win32":
        status = original.stat()
        if (status.st_uid, status.st_gid) != (os.geteuid(), os.getegid()):
            with suppress(PermissionError):  # only root can give files away; else it belongs to this user
                os.fchown(descriptor, status.st_uid, status.st_gid)
        os.fchmod(descriptor, status.st_mode & 0o7777)


def link_new(finished: Path, path: Path) -> None:
    """Give the finished file the name `path`, and fail if that exists. Its former name may remain."""
    if sys.platform == "win32":
        finished.rename(path)  # which never replaces a file there
    else:
        path.hardlink_to(finished)


def replace(finished: str, path: str) -> None:
    """Rename the finished file over `path`. Retry on Windows, which refuses while a program such as a virus scanner has the
    file open."""
    for _ in range(REPLACE_TRIES if sys.platform == "win32" else 0):
        with suppress(PermissionError):
            Path(finished).replace(path)
            return
        time.sleep(RETRY_S)
    Path(finished).replace(path)


def lock(descriptor: int, *, wait: bool = False) -> bool:
    """Lock the file until it is closed, or this process ends. If another process has the lock, `wait` or return False."""
    while not _try_lock(descriptor):
        if not wait:
            return False
        time.sleep(RETRY_S)
    return True


def _try_lock(descriptor: int) -> bool:
    """Try once to lock the file exclusively, and tell whether that succeeded."""
    with suppress(BlockingIOError):
        if sys.platform != "win32":
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return sys.platform != "win32" or windows_security.lock(descriptor)
    return False


def read_at(descriptor: int, length: int, offset: int) -> bytes:
    """Read up to `length` bytes at the offset. Only one thread may call this at a time, since it may move the file's
    position."""
    if sys.platform == "win32":
        os.lseek(descriptor, offset, os.SEEK_SET)
        return os.read(descriptor, length)
    return os.pread(descriptor, length, offset)


def write_at(descriptor: int, data: bytes | memoryview, offset: int) -> None:
    """Write all the data at the offset. Only one thread may call this at a time."""
    os.lseek(descriptor, offset, os.SEEK_SET)
    unwritten = memoryview(data)
    while unwritten:
        unwritten = unwritten[os.write(descriptor, unwritten) :]
