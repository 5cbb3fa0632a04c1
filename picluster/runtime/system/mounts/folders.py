"""Reaches folders that containers can change, even at this moment.

In a path, that is the part after `/./`. No symbolic link in it is followed. An open folder stays the same one, whatever
happens to its path afterwards.
"""

from __future__ import annotations

import errno
import fcntl
import os
from contextlib import suppress
from typing import Self

from picluster.core.portable.processes import run
from picluster.core.system.network.namespaces import call_libc
from picluster.runtime.places import INSIDE

FOLDER_FLAGS = os.O_RDONLY | os.O_DIRECTORY
NO_SUCH_THING = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EINVAL, errno.EEXIST)


class Folder:
    """An open folder. `path` leads to it, also for other programs, and `folder / NAME` to one of its entries."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self.path = f"/proc/{os.readlink('/proc/self')}/fd/{descriptor}/."

    def __truediv__(self, name: str) -> str:
        return f"{self.path}/{name}"

    def read_status(self) -> os.stat_result:
        return os.fstat(self._descriptor)

    def is_empty(self) -> bool:
        with os.scandir(self.path) as entries:
            return next(entries, None) is None

    def clear(self) -> None:
        if not self.is_empty():
            run("find", self.path, "-mindepth", "1", "-delete")

    def lock(self) -> None:
        """Wait until no other process has locked the folder. The lock lasts while it is open."""
        fcntl.flock(self._descriptor, fcntl.LOCK_EX)

    def sync(self) -> None:
        """Write all changes of its file system to the disk."""
        call_libc("syncfs", self._descriptor)

    def close(self) -> None:
        os.close(self._descriptor)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()


def open_folder(path: str, *, create: bool = True) -> Folder:
    """Raises OSError, also if the path has a file or a link where containers can change it."""
    top, _, inner = path.partition(INSIDE)
    if create and not os.path.exists(top):
        os.makedirs(top, exist_ok=True)
    descriptor = os.open(top, FOLDER_FLAGS)
    for part in (part for part in inner.split("/") if part not in ("", ".")):
        parent = descriptor
        try:
            descriptor = _open_child(parent, part, create=create)
        except OSError as error:
            raise OSError(error.errno, error.strerror, path.replace(INSIDE, "/")) from None
        finally:
            os.close(parent)
    return Folder(descriptor)


def _open_child(parent: int, name: str, *, create: bool) -> int:
    if name == "..":
        raise OSError(errno.EINVAL, "The path leaves its folder")
    if create and not os.access(name, os.F_OK, dir_fd=parent, follow_symlinks=False):
        with suppress(FileExistsError):  # another container of the app may be starting
            os.mkdir(name, dir_fd=parent)
    return os.open(name, FOLDER_FLAGS | os.O_NOFOLLOW, dir_fd=parent)


def find_folder(path: str, *, create: bool = False) -> Folder | None:
    """Like `open_folder`, but return None if there is no such folder."""
    try:
        return open_folder(path, create=create)
    except OSError as error:
        if error.errno in NO_SUCH_THING:
            return None
        raise


def split_path(path: str) -> tuple[str, str]:
    """Return the path of the parent, which keeps its `/./`, and the last name."""
    parent, _, name = path.rstrip("/").rpartition("/")
    return f"{parent}/", name


def remove_tree(path: str) -> None:
    if os.path.lexists(path):
        run("rm", "-rf", path)


def read_link(path: str) -> str:
    """Return the text of a symbolic link, or an empty one if the path is none. Raises OSError if that is unknown."""
    try:
        return os.readlink(path)
    except OSError as error:
        if error.errno in NO_SUCH_THING:
            return ""
        raise
