"""Replaces a file in one step: a reader sees the old or the new one, never a part (man 2 rename).

The content goes into a draft beside the file. With `durable`, the draft is synced before it gets the name, and the directory
afterwards, so that this also holds after a power cut (man 2 fsync). All functions raise OSError.

The container runtime and `picluster.provision.remote` use this too, so it imports little.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from io import BufferedWriter

NEW_FILE = os.O_WRONLY | os.O_CREAT | os.O_EXCL
"""O_EXCL also follows no symbolic link (man 2 open)."""


def write_atomically(
    path: str | os.PathLike[str],
    content: bytes,
    mode: int | None = None,
    *,
    durable: bool = False,
    draft: str | os.PathLike[str] = "",
) -> None:
    """The file gets `mode` regardless of the umask, and is never more open than that. See `open_replacement`."""
    with open_replacement(path, 0o666 if mode is None else mode, durable=durable, draft=draft) as file:
        file.write(content)
        if mode is not None and sys.platform != "win32":
            os.fchmod(file.fileno(), mode)


@contextmanager
def open_replacement(
    path: str | os.PathLike[str],
    mode: int = 0o666,
    *,
    durable: bool = False,
    draft: str | os.PathLike[str] = "",
    create: Callable[[str, int, int], int] = os.open,
    publish: Callable[[str, str], None] = os.replace,
) -> Iterator[BufferedWriter]:
    """Yield a new file that replaces `path` after the block, or is deleted after an error. The umask limits its `mode`.

    The draft is `PATH.new` by default, so that interrupted writes leave only one. Writers that may run at the same time
    each need their own `draft`. `create` and `publish` stand for `os.open` and `os.replace`.
    """
    path = os.fspath(path)
    draft = os.fspath(draft) or f"{path}.new"
    try:
        descriptor = create(draft, NEW_FILE, mode)
    except FileExistsError:
        os.unlink(draft)
        descriptor = create(draft, NEW_FILE, mode)
    try:
        with open(descriptor, "wb") as file:
            yield file
            if durable:
                file.flush()
                os.fsync(descriptor)
        publish(draft, path)
    except BaseException:
        with suppress(OSError):
            os.unlink(draft)
        raise
    if durable:
        sync_directory(os.path.dirname(path) or ".")


def replace_link(path: str | os.PathLike[str], target: str, *, draft: str | os.PathLike[str] = "") -> None:
    """Make `path` a symbolic link to `target`, in place of anything but a directory."""
    draft = draft or f"{path}.new"
    with suppress(FileNotFoundError):
        os.unlink(draft)
    os.symlink(target, draft)
    os.replace(draft, path)


def sync_directory(directory: str | os.PathLike[str]) -> None:
    """Flush the directory's entries to the disk. Windows has no call for that."""
    if sys.platform != "win32":
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
