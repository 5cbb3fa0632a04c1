"""Creates and replaces the owner's files atomically and durably, on any system.

A replaced file keeps its owner and mode; a new one has its mode from the start, so that others can never read a secret.
"""

from __future__ import annotations

import os
import re
import secrets
from collections.abc import Iterable
from pathlib import Path

from picluster.core.portable.atomic import open_replacement, sync_directory
from picluster.core.portable.descriptors import (
    choose_replacement_mode,
    copy_access,
    link_new,
    open_file,
    replace,
)

OLD_SUFFIX = ".old"
ENV_FILE = re.compile(r"^\.env\.|\.env$")
"""The usual names of files with the variables of an app."""


def create_file(path: Path, text: str, mode: int) -> None:
    """Create a file with this mode, limited by the umask as in open(2). Raises FileExistsError if the name exists, which
    stays unchanged, and another OSError if it cannot be written; then there is no file.

    The finished file gets its name by link(2), which never replaces a file. File systems without links, such as FAT, have no
    modes either, so they are refused for secrets.
    """
    draft = _choose_temporary_path(path)
    try:
        with open_replacement(path, mode, durable=True, draft=draft, create=open_file, publish=_publish_new_file) as file:
            file.write(text.encode())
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
        _write_like(old, content, path)
    _write_like(path, data, path)
    return old


def replace_file_without_backup(path: Path, data: bytes) -> None:
    """Replace a file's content atomically, without keeping the old content. This is meant for secrets."""
    path = path.resolve()
    _write_like(path, data, path)


def ignore_in_git(folder: Path, paths: Iterable[str]) -> None:
    """Add these files, by their paths within the folder, to its `.gitignore` (man 5 gitignore). Raises OSError."""
    file = folder / ".gitignore"
    content = file.read_bytes() if file.exists() else b""
    patterns = (os.fsencode("/" + re.sub(r"[\\*?[ ]", r"\\\g<0>", path)) for path in dict.fromkeys(paths))
    if lines := b"".join(pattern + b"\n" for pattern in patterns if pattern not in content.splitlines()):
        with file.open("ab") as stream:
            stream.write(lines if content.endswith(b"\n") or not content else b"\n" + lines)


def _write_like(path: Path, data: bytes, original: Path) -> None:
    """Write the data to `path` through a synced temporary file, with the owner and mode of `original`."""
    mode = choose_replacement_mode(original)
    draft = _choose_temporary_path(path)
    with open_replacement(path, mode, durable=True, draft=draft, create=open_file, publish=replace) as file:
        file.write(data)
        file.flush()
        copy_access(original, file.fileno())


def _choose_temporary_path(path: Path) -> Path:
    """Return a unique path for a temporary file beside `path`. Its name ends like the final one, so that the same .gitignore
    entries match it if it is ever left."""
    return path.parent / f".{secrets.token_hex(4)}.{path.name}"


def _publish_new_file(draft: str, name: str) -> None:
    """Move the draft to `name`, which must not exist. Delete it again if the directory cannot be synced."""
    path = Path(name)
    link_new(Path(draft), path)
    Path(draft).unlink(missing_ok=True)
    try:
        sync_directory(path.parent)
    except BaseException:
        path.unlink()
        raise
