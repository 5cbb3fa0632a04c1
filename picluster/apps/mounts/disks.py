"""The disks and large directories of new apps, each of which is either copied to the Pis or left where it is."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import MEGABYTE
from picluster.core.model.readable_sizes import format_size
from picluster.core.texts.amounts import join_first_few

LARGE_BYTES = 16_000 * MEGABYTE
"""Half of a usual card."""
ASSUMED_ROOM_BYTES = 100_000 * MEGABYTE
"""How much is copied without a question while the free space of the Pis is unknown."""
USUAL_DISK = re.compile(r"/(?:(?:mnt|media|net|run/media)(?:/[^/]+)?|nas|nfs|smb|volume\d+|srv/dev-disk-by-[^/]+)(?=/|$)")


@frozen_dataclass
class PathSize:
    """The size of a mounted folder or file."""

    is_file: bool = False
    stored_bytes: int = 0
    full_bytes: int = 0
    """The size including the holes of sparse files, which a download fills."""


@frozen_dataclass
class Disk:
    """The mounted folders that one question is about: a large one, or the smaller ones of a disk."""

    path: str
    folders: tuple[str, ...]
    size_bytes: int | None
    """None if any of the folders could not be measured."""

    def describe(self) -> str:
        size = "size unknown" if self.size_bytes is None else format_size(self.size_bytes)
        if len(self.folders) == 1:
            return f"{self.folders[0]} ({size})"
        names = [folder.removeprefix(f"{self.path}/") for folder in self.folders]
        return f"{self.path} with {join_first_few(names)} ({size})"


@frozen_dataclass
class Storage:
    """The data that new apps would bring to the Pis."""

    disks: tuple[Disk, ...] = ()
    other_bytes: int = 0
    """The size of the folders that are copied in any case."""

    def list_too_large(self, room_bytes: int | None) -> list[Disk]:
        """Return the disks that do not fit if the smallest are copied first. One of unknown size is taken to fit."""
        free_bytes = (ASSUMED_ROOM_BYTES if room_bytes is None else room_bytes) - self.other_bytes
        too_large = []
        for disk in sorted(self.disks, key=lambda disk: disk.size_bytes or 0):
            free_bytes -= disk.size_bytes or 0
            if disk.size_bytes and free_bytes < 0:
                too_large.append(disk)
        return too_large


def group_folders(measures: Mapping[str, PathSize | None], find_disk: Callable[[str], str]) -> Storage:
    """Sort folders into questions. `find_disk` returns a folder's mount point, or "" if only its size can raise one."""
    sizes = {path: measure.stored_bytes if measure else None for path, measure in measures.items()}
    large_disks = []
    by_disk: dict[str, list[str]] = {}
    for path, size_bytes in sorted(sizes.items()):
        if (measures[path] or PathSize()).full_bytes >= LARGE_BYTES:
            large_disks.append(Disk(path, (path,), size_bytes))
        else:
            by_disk.setdefault(find_disk(path), []).append(path)
    other_bytes = sum(sizes[path] or 0 for path in by_disk.pop("", ()))
    disks = (Disk(disk, tuple(paths), _add_sizes([sizes[path] for path in paths])) for disk, paths in by_disk.items())
    return Storage((*large_disks, *disks), other_bytes)


def guess_disk(path: str) -> str:
    """Return the usual mount point in a path of a machine that cannot be asked, or "". It only leads to a question."""
    return match[0] if (match := USUAL_DISK.match(path)) else ""


def _add_sizes(sizes: Sequence[int | None]) -> int | None:
    return None if None in sizes else sum(filter(None, sizes))
