"""What is mounted where (man 5 proc, mountinfo). The table is read again only when the kernel reports a change: each
container makes it longer, and the replicator asks several times for each volume."""

from __future__ import annotations

import os
import re
import select
import threading
from functools import lru_cache
from pathlib import Path
from typing import BinaryIO, NamedTuple

from picluster.core.mount_table import OWN_MOUNTS, MountEntry, parse_mount

NAMESPACE = Path("/proc/self/ns/mnt")


class Mount(NamedTuple):
    device: str
    """The device number, as `major:minor`."""
    root: Path
    """The directory of the file system that it shows."""
    source: Path


class MountTable:
    def __init__(self, path: str = OWN_MOUNTS) -> None:
        self._path = Path(path)
        self._lock = threading.Lock()
        self._opened_in = (0, 0)
        """The process and its namespace."""
        self._file: BinaryIO | None = None
        self._lines: dict[bytes, bytes] = {}
        """The lines by their escaped mount point. They are decoded on use, since few are needed before the next change."""
        self._begun_checks = 0
        self._last_complete_check = 0

    def find(self, point: str) -> MountEntry | None:
        """Return the uppermost mount at this point, or None. Read the table again first if it has changed.

        Threads that wait together share one check, if that began after their calls. While many containers start, each
        thread would otherwise find a change, and read the table anew.
        """
        checks_before = self._begun_checks
        with self._lock:
            if self._last_complete_check <= checks_before:
                self._begun_checks += 1
                self._read_if_changed()
                self._last_complete_check = self._begun_checks
            line = self._lines.get(_escape(point))
        return None if line is None else _parse_line(line)

    def _read_if_changed(self) -> None:
        """Read the table again after a change, and in a new process or mount namespace. Its file stays open."""
        process_and_namespace = os.getpid(), NAMESPACE.stat().st_ino
        if self._file is None or process_and_namespace != self._opened_in or _has_changed(self._file):
            if self._file is not None:
                self._file.close()
            self._file = None  # also if it cannot be read now
            file = self._path.open("rb", buffering=0)
            self._lines = {line.split(b" ", 5)[4]: line for line in file.readall().split(b"\n") if line}
            self._file = file
            self._opened_in = process_and_namespace


_TABLE = MountTable()


def mount_at(path: Path) -> Mount | None:
    """Return the uppermost mount at this path, or None if it is no mount point.

    `Path.is_mount` would miss a bind mount from the same file system. Raises OSError.
    """
    entry = _TABLE.find(str(path)) or _TABLE.find(os.path.realpath(path))
    return None if entry is None else _build_mount(entry.device, entry.root, entry.source)


@lru_cache(maxsize=256)
def _parse_line(line: bytes) -> MountEntry:
    return parse_mount(os.fsdecode(line))


@lru_cache(maxsize=256)
def _build_mount(device: str, root: str, source: str) -> Mount:
    return Mount(device, Path(root), Path(source))


def _has_changed(table: BinaryIO) -> bool:
    """Tell whether the kernel reports a change of mounts on the open mountinfo file."""
    changes = select.poll()
    changes.register(table, select.POLLPRI)
    return bool(changes.poll(0))


@lru_cache(maxsize=1_024)
def _escape(point: str) -> bytes:
    """Return a mount point as the kernel writes it (fs/proc_namespace.c)."""
    return re.sub(rb"[ \t\n\\]", lambda match: b"\\%03o" % match[0][0], os.fsencode(point))
