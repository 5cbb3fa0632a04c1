"""Tells by its path whether a file in a layer would be missed."""

from __future__ import annotations

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase

CACHE = re.compile(r"/(?:dev|run|var/(?:lib/apt|lock|run))/|.*/(?:\.?caches?|__pycache__|\.npm)/", re.IGNORECASE | re.DOTALL)
LOG_OR_TEMPORARY = re.compile(
    r"""/var/lib/php/sessions/.* | .*/(?:logs?|te?mp|supervise)/.*
    | .*(?:\.(?:lock|pid|pyc|swp|te?mp|log(?:[.-][0-9-]+)?(?:\.gz)?)|/\.\w+_history|-shm)""",
    re.VERBOSE | re.IGNORECASE | re.DOTALL,
)
"""These two are narrow, since what they match is given up without a word."""
DATABASE_NAME = re.compile(r".*\.(?:db3?|s3db|sqlite3?)", re.IGNORECASE)
DATABASE_LOG = re.compile(r"(?:-wal|-journal|/[0-9]{6}\.log)$")
"""SQLite's logs, and those of LevelDB and RocksDB."""
START_S = 60.0
"""What a container writes within this time after its start may be a part of each start."""


def is_dispensable(path: str) -> bool:
    return bool(CACHE.match(path) or (LOG_OR_TEMPORARY.fullmatch(path) and not is_database(path)))


def is_database(path: str) -> bool:
    return bool(DATABASE_NAME.fullmatch(path) or DATABASE_LOG.search(path))


def is_disposable(path: str, patterns: Iterable[str]) -> bool:
    """Return whether the owner has said that the path may go. Each pattern also stands for all that is below it."""
    return any(fnmatchcase(f"{path}/", f"{pattern.rstrip('/')}/*") for pattern in patterns)
