"""Finds SQLite databases in a directory: `picluster doctor` warns of those that lie on a shared folder."""

from __future__ import annotations

import os
import stat
import time
from collections.abc import Iterator
from pathlib import Path

HEADER = b"SQLite format 3\0"
"""The first bytes of each database (sqlite.org/fileformat2.html, section 1.3)."""
SMALLEST_PAGE = 512
"""A database consists of whole pages, so the size tells of most files that they are none."""
MOST_FILES = 100_000
MOST_FOUND = 5
LOOKING_S = 3.0


def databases(directory: str) -> list[str]:
    """Their paths below the directory; the first few within some seconds, since the folder may be large."""
    found: list[str] = []
    end_s = time.monotonic() + LOOKING_S
    for number, path in enumerate(_files(directory)):
        if len(found) == MOST_FOUND or number == MOST_FILES or time.monotonic() > end_s:
            break
        if _is_database(path):
            found.append(os.path.relpath(path, directory))
    return sorted(found)


def _files(directory: str) -> Iterator[Path]:
    for place, _, names in os.walk(directory):
        yield from (Path(place, name) for name in names)


def _is_database(path: Path) -> bool:
    try:
        seen = path.lstat()
        if not stat.S_ISREG(seen.st_mode) or seen.st_size == 0 or seen.st_size % SMALLEST_PAGE:
            return False
        with path.open("rb") as file:
            return file.read(len(HEADER)) == HEADER
    except OSError:
        return False
