"""Brings files into the page cache: those in the lists that `start_recorder` has printed, and the data in snapshots.

    python3 -IS read_ahead.py [SNAPSHOT | LIST]…

A takeover uses a new snapshot, whose files share no cache with the one that was read. But both are in one file on the card,
and the cache of that file counts.

The cache takes no memory from programs, but it could displace what running services read. So it gets a part of what is
available, and half of the card's time.
"""

from __future__ import annotations

import os
import stat
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

MEMORY_PART = 3
LARGEST_BYTES = 200_000_000
"""A larger file is data, of which a start reads little."""
DATA_BYTES, MOST_ENTRIES = 128_000_000, 20_000
"""Of one volume, so much is read, and so many files and folders are looked at."""
PIECE_BYTES = 1 << 20
FROM_CARD_S = 0.002
"""A piece that has taken longer was not in the cache."""


def newest_files(snapshot: bytes) -> list[bytes]:
    """The last changed first: a start reads the database and the settings, and not the old photos."""
    files = (entry for entry in islice(_entries(snapshot), MOST_ENTRIES) if entry.is_file(follow_symlinks=False))
    with suppress(OSError):  # a newer snapshot has replaced it
        return [file.path for file in sorted(files, key=lambda file: -file.stat(follow_symlinks=False).st_mtime_ns)]
    return []


def _entries(top: bytes) -> Iterator[os.DirEntry[bytes]]:
    """The upper folders first."""
    folders = [top]
    for folder in folders:
        with os.scandir(folder) as entries:
            for entry in entries:
                folders += [entry.path] if entry.is_dir(follow_symlinks=False) else []
                yield entry


def read_ahead(paths: Iterable[bytes], most_bytes: int, *, only_below: bool = False) -> int:
    """Leaves out what is missing or does not fit; returns the bytes read. `only_below`: the files are in a file, and only
    that is to stay in the cache."""
    total = 0
    with Path(os.devnull).open("wb") as nowhere:
        for path in dict.fromkeys(paths):
            with suppress(OSError):
                status = os.lstat(path)
                if stat.S_ISREG(status.st_mode) and status.st_size <= min(LARGEST_BYTES, most_bytes - total):
                    _read(path, status.st_size, nowhere.fileno(), only_below=only_below)
                    total += status.st_size
    return total


def _read(path: bytes, size: int, nowhere: int, *, only_below: bool) -> None:
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW | os.O_NOATIME)
    try:
        if only_below:  # cached pages of this file would keep the read from reaching the file below
            os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
        for offset in range(0, size, PIECE_BYTES):
            began_s = time.monotonic()
            os.sendfile(nowhere, descriptor, offset, PIECE_BYTES)
            if (took_s := time.monotonic() - began_s) > FROM_CARD_S:
                time.sleep(took_s)
        if only_below:
            os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
    finally:
        os.close(descriptor)


def _available_bytes() -> int:
    lines = Path("/proc/meminfo").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("MemAvailable:")) * 1024


if __name__ == "__main__":
    os.nice(19)
    left_bytes = _available_bytes() // MEMORY_PART
    lists = [file for file in map(Path, sys.argv[1:]) if file.is_file()]
    for folder in (name for name in sys.argv[1:] if Path(name).is_dir()):
        left_bytes -= read_ahead(newest_files(os.fsencode(folder)), min(DATA_BYTES, left_bytes // 2), only_below=True)
    read_ahead((path for file in lists for path in file.read_bytes().split(b"\0")), left_bytes)
