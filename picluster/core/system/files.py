"""Creates and replaces files atomically: a reader sees the old or the new one, never a part.

The text is written to a temporary file and synced before it gets the name, then the directory is synced (man 2 rename, man 2
link, man 2 fsync): after a power cut, there is the old or the new file. A replaced file keeps its owner and mode; a new one
has its mode from the start, so that a secret is never readable by others.
"""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from picluster.core.portable.descriptors import copy_access, first_mode, link_new, open_file, replace, sync_directory

OLD_SUFFIX = ".old"


def create_file(path: Path, text: str, mode: int) -> None:
    """Create a file with this mode, limited by the umask as in open(2). Raises FileExistsError if the name exists, which
    stays unchanged, and another OSError if it cannot be written; then there is no file.

    The finished file gets its name by link(2), which never replaces a file. File systems without links, such as FAT, have no
    modes either, so they are refused for secrets.
    """
    beside = _beside(path)
    try:
        with _written(beside, text.encode(), mode):
            pass
        _give_name(beside, path)
    except OSError as error:
        # Name the requested file in the error, and not the temporary one.
        raise OSError(error.errno, error.strerror, str(path)) from error


def replace_file(path: Path, data: bytes) -> Path:
    """Replace a file's content, and keep the old file beside it; returns the old file's path. Raises OSError, and then
    nothing has changed."""
    path = path.resolve()  # replace the target of a symbolic link, not the link
    old = path.with_name(path.name + OLD_SUFFIX)
    _put(old, path.read_bytes(), path)
    _put(path, data, path)
    return old


def renew_file(path: Path, data: bytes) -> None:
    """Like `replace_file`, but without keeping the old file: for secrets."""
    path = path.resolve()
    _put(path, data, path)


def _put(path: Path, data: bytes, like: Path) -> None:
    beside = _beside(path)
    with _written(beside, data, first_mode(like)) as descriptor:
        copy_access(like, descriptor)
    try:
        replace(beside, path)
    except BaseException:
        beside.unlink(missing_ok=True)
        raise
    force_names(path.parent)


def _beside(path: Path) -> Path:
    """A unique name for an unfinished file. It ends like the final one, so that the same .gitignore entries match it if it
    is ever left."""
    return path.parent / f".{secrets.token_hex(4)}.{path.name}"


@contextmanager
def _written(path: Path, data: bytes, mode: int) -> Iterator[int]:
    """A new file with this content, whose owner can be changed within the block. Afterwards it is synced, or deleted after
    an error."""
    descriptor = open_file(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(data)
            file.flush()
            yield descriptor
            os.fsync(descriptor)
    except BaseException:
        path.unlink(missing_ok=True)
        raise


def _give_name(beside: Path, path: Path) -> None:
    """The name stays only if the directory can be synced."""
    try:
        link_new(beside, path)
    finally:
        beside.unlink(missing_ok=True)
    try:
        force_names(path.parent)
    except BaseException:
        path.unlink()
        raise


def force_names(directory: Path) -> None:
    """Sync the directory, so that the names in it are on the disk."""
    sync_directory(directory)
