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

from picluster.core.portable.descriptors import (
    choose_replacement_mode,
    copy_access,
    link_new,
    open_file,
    replace,
    sync_directory,
)

OLD_SUFFIX = ".old"


def create_file(path: Path, text: str, mode: int) -> None:
    """Create a file with this mode, limited by the umask as in open(2). Raises FileExistsError if the name exists, which
    stays unchanged, and another OSError if it cannot be written; then there is no file.

    The finished file gets its name by link(2), which never replaces a file. File systems without links, such as FAT, have no
    modes either, so they are refused for secrets.
    """
    temporary = _choose_temporary_path(path)
    try:
        with _write_new_file(temporary, text.encode(), mode):
            pass
        _publish_new_file(temporary, path)
    except OSError as error:
        # Name the requested file in the error, and not the temporary one.
        raise OSError(error.errno, error.strerror, str(path)) from error


def replace_file(path: Path, data: bytes) -> Path:
    """Replace a file's content, and keep the old file beside it; returns the old file's path. Raises OSError, and then
    nothing has changed.

    A file that a power cut has emptied, or that ends in zeros, does not replace an earlier old file.
    """
    path = path.resolve()  # replace the target of a symbolic link, not the link
    old = path.with_name(path.name + OLD_SUFFIX)
    content = path.read_bytes()
    if content[-4:].strip(b"\0") or not old.exists():  # a character of UTF-32 has up to three zeros
        _write_atomically(old, content, path)
    _write_atomically(path, data, path)
    return old


def replace_file_without_backup(path: Path, data: bytes) -> None:
    """Replace a file's content atomically, without keeping the old content. This is meant for secrets."""
    path = path.resolve()
    _write_atomically(path, data, path)


def _write_atomically(path: Path, data: bytes, original: Path) -> None:
    """Write the data to `path` through a synced temporary file, with the owner and mode of `original`."""
    temporary = _choose_temporary_path(path)
    with _write_new_file(temporary, data, choose_replacement_mode(original)) as descriptor:
        copy_access(original, descriptor)
    try:
        replace(temporary, path)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise
    sync_directory_entries(path.parent)


def _choose_temporary_path(path: Path) -> Path:
    """Return a unique path for a temporary file beside `path`. Its name ends like the final one, so that the same .gitignore
    entries match it if it is ever left."""
    return path.parent / f".{secrets.token_hex(4)}.{path.name}"


@contextmanager
def _write_new_file(path: Path, data: bytes, mode: int) -> Iterator[int]:
    """Create a file with this content, and yield its descriptor, so that the block can change its owner. Afterwards sync the
    file, or delete it after an error.

    Raises FileExistsError if the path exists.
    """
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


def _publish_new_file(temporary: Path, path: Path) -> None:
    """Move the temporary file to `path`, which must not exist. Delete it again if the directory cannot be synced."""
    try:
        link_new(temporary, path)
    finally:
        temporary.unlink(missing_ok=True)
    try:
        sync_directory_entries(path.parent)
    except BaseException:
        path.unlink()
        raise


def sync_directory_entries(directory: Path) -> None:
    """Sync the directory, so that the names in it are on the disk."""
    sync_directory(directory)
