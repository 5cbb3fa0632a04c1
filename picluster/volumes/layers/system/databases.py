"""Looks for a database among the files that a container has outside its mounts.

A find only keeps the container from starting on a fresh layer by itself. So a doubtful file counts.
"""

from __future__ import annotations

import errno
import os
import re

DATABASE = re.compile(
    r""".*\.(?:db3?|s3db|sqlite3?|duckdb|bolt|mdb|ldb|ibd|fdb|rdb|aof|wt|kdbx) | .*-(?:wal|journal)
    | PG_VERSION | ibdata1 | aria_log_control | WiredTiger | [0-9]{6}\.log""",
    re.VERBOSE | re.IGNORECASE | re.DOTALL,
)
"""The names of files of SQLite, PostgreSQL, MariaDB, MongoDB, Redis, LevelDB and others."""
SQLITE_HEADER = b"SQLite format 3\0"
SMALLEST_PAGE_BYTES = 512
SYSTEM_FOLDERS = ("/var/cache", "/var/lib/dnf", "/var/lib/rpm", "/usr/lib/sysimage")
"""Their databases belong to package managers."""


def find_database(files: str, inner: str = "") -> str:
    """Return the path in the container of a database in this upper directory, or an empty string. No link is followed.
    Raises OSError if that is unknown."""
    try:
        folder = os.open(files + inner, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            return ""
        raise
    try:
        with os.scandir(folder) as entries:
            listing = sorted(entries, key=lambda entry: entry.name)
        if name := next((entry.name for entry in listing if _is_database(entry, folder)), ""):
            return f"{inner}/{name}"
        children = [f"{inner}/{entry.name}" for entry in listing if entry.is_dir(follow_symlinks=False)]
    finally:
        os.close(folder)
    return next(filter(None, (find_database(files, child) for child in children if child not in SYSTEM_FOLDERS)), "")


def _is_database(entry: os.DirEntry[str], folder: int) -> bool:
    if not entry.is_file(follow_symlinks=False) or not (size := entry.stat(follow_symlinks=False).st_size):
        return False
    if DATABASE.fullmatch(entry.name):
        return True
    if size % SMALLEST_PAGE_BYTES:
        return False
    with os.fdopen(os.open(entry.name, os.O_RDONLY | os.O_NOFOLLOW, dir_fd=folder), "rb") as file:
        return file.read(len(SQLITE_HEADER)) == SQLITE_HEADER
