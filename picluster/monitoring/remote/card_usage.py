"""Measures what uses the space of a card, without writing to it. `picluster.core.vitals.card_usage` puts that into words.

Blocks are counted, and not lengths. What is on another file system, such as a disk or an open volume, is left out.
"""

from __future__ import annotations

import os
import stat
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from picluster.core.mount_table import OWN_MOUNTS, parse_mounts
from picluster.core.vitals.card_usage import CardUser
from picluster.provision.remote.card.containers import list_containers
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.layers import STORE
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import REMOVED_VOLUMES_FILE, VOLUMES_ROOT, read_json_note

LOW_PERCENT = 90
MOST_USERS = 3
STAT_BLOCK_BYTES = 512
FOLDER_DEPTH = 4
"""No deeper folder is named."""
FIXED_PLACES = (
    ("kept", f"{VOLUMES_ROOT}/_set-aside"),
    ("kept", "/var/lib/picluster-updates"),
    ("kept", "/var/lib/containers/picluster-layers"),
    ("backups", "/var/lib/picluster-backup"),
    ("backup-cache", "/var/cache/picluster-backup"),
    ("packages", "/var/cache/apt"),
    ("journal", "/var/log/journal"),
    ("images", "/var/lib/picluster/blobs"),
    ("images", STORE),
    ("images", "/var/lib/containers/picluster-build"),
    ("other", "/"),
)
"""A file counts for the first place that has it."""


def is_low_on_space(node: Node) -> bool:
    """Return whether the root file system is at least `LOW_PERCENT` full, rounded up as by `df`."""
    space = os.statvfs(node.locate("/"))
    used = space.f_blocks - space.f_bfree
    return 100 * used > (LOW_PERCENT - 1) * (used + space.f_bavail)


def find_largest_consumers(node: Node, most_s: float) -> tuple[CardUser, ...]:
    """Return the few things that use most of the card's space, such as volumes or logs, the largest first. What was not
    reached within `most_s` seconds, or cannot be seen, has the kind `uncounted`."""
    card = os.statvfs(node.locate("/"))
    deadline_s = time.monotonic() + most_s
    counter = _BlockCounter()
    consumers: dict[tuple[str, str], CardUser] = {}
    for kind, name, path in _list_paths_to_measure(node):
        if _is_on_card(path, card):
            # A place with a million files must leave time for the others.
            remaining_s = deadline_s - time.monotonic()
            sizes = counter.measure_tree(path, remaining_s if kind == "other" else remaining_s / 2)
            earlier_bytes = consumers[kind, name].bytes if (kind, name) in consumers else 0
            folder = _name_largest_folder(sizes) if kind in ("container", "local-data", "other") else ""
            consumers[kind, name] = CardUser(kind, earlier_bytes + sizes[()], name, folder)
    used_bytes = (card.f_blocks - card.f_bfree) * card.f_frsize
    uncounted = CardUser("uncounted", used_bytes - sum(consumer.bytes for consumer in consumers.values()))
    large = [consumer for consumer in (*consumers.values(), uncounted) if consumer.bytes > used_bytes // 50]
    return tuple(sorted(large, key=lambda consumer: -consumer.bytes)[:MOST_USERS])


def _list_paths_to_measure(node: Node) -> Iterator[tuple[str, str, Path]]:
    """Yield the kind, name and path of everything whose size is measured, such as volumes, containers and logs. If a list
    cannot be read, its paths count for a more general kind."""
    removed_volumes: dict[str, Any] = {}
    with suppress(Failure):
        removed_volumes = read_json_note(node, REMOVED_VOLUMES_FILE)
    with suppress(OSError):
        for path in node.locate(VOLUMES_ROOT).glob("[!_]*"):
            name = path.name.partition(".")[0]
            yield "removed-volume" if name in removed_volumes else "volume", name, path
    with suppress(OSError, ValueError, LookupError):
        for container in list_containers(node):
            yield "container", container.name, container.layer
    with suppress(OSError):
        for path in node.locate("/var/lib/picluster-containers").iterdir():
            yield "local-data", path.name, path
    with suppress(OSError):
        for path in node.locate("/var/lib/picluster-logs").iterdir():
            yield "log", path.stem, path
    for kind, place in FIXED_PLACES:
        yield kind, "", node.locate(place)


def _is_on_card(path: Path, card: os.statvfs_result) -> bool:
    """Return whether the path is on the card's file system. Sizes are compared, since an overlay as the root has another
    device number than the card below it."""
    try:
        space = os.statvfs(path)
    except OSError:
        return False
    return (space.f_blocks, space.f_files) == (card.f_blocks, card.f_files)


def _name_largest_folder(sizes: Counter[tuple[str, ...]]) -> str:
    """Return the path of the deepest folder that has more than half of the space, or an empty string. It is made safe to
    print, since a container chooses these names. `sizes` has each folder's space by the parts of its path, and the total
    under the empty tuple."""
    names = max((names for names, size in sizes.items() if 2 * size > sizes[()]), key=len, default=())
    folder = "".join(f"/{name}" for name in names)
    return "".join(letter if letter.isprintable() else "?" for letter in folder[:80])


class _BlockCounter:
    """Measures the disk usage of folders. It counts no file twice, and follows neither links nor mounts."""

    def __init__(self) -> None:
        self._linked_files: set[tuple[int, int]] = set()
        # Mount points are not even looked at, since a share may hang.
        self._skipped = {mount.point for mount in parse_mounts(os.fsdecode(Path(OWN_MOUNTS).read_bytes()))}

    def measure_tree(self, top: Path, most_s: float) -> Counter[tuple[str, ...]]:
        """Return the bytes used below `top` and each of its folders, as far as they can be counted in `most_s` seconds. A
        key is the tuple of names that lead from `top` to the folder."""
        deadline_s = time.monotonic() + most_s
        self._skipped.add(str(top))
        sizes: Counter[tuple[str, ...]] = Counter()
        pending_folders: list[tuple[str, tuple[str, ...]]] = [(str(top), ())]
        with suppress(OSError):
            sizes[()] = self._count_file(top.lstat())
        while pending_folders and time.monotonic() < deadline_s:
            folder, names = pending_folders.pop()
            folder_bytes = 0
            for entry, status in self._list_folder(folder, deadline_s):
                folder_bytes += self._count_file(status)
                if stat.S_ISDIR(status.st_mode):
                    pending_folders.append((entry.path, (*names, entry.name)[:FOLDER_DEPTH]))
            for depth in range(len(names) + 1):
                sizes[names[:depth]] += folder_bytes
        return sizes

    def _list_folder(self, folder: str, deadline_s: float) -> Iterator[tuple[os.DirEntry[str], os.stat_result]]:
        """Yield each entry of a folder with its status, until the deadline. Mount points and trees that were already
        measured are skipped. `deadline_s` is a time of the monotonic clock. What cannot be read is left out."""
        with suppress(OSError), os.scandir(folder) as entries:
            for entry in entries:
                if time.monotonic() >= deadline_s:
                    return
                if entry.path not in self._skipped:
                    with suppress(OSError):  # it was deleted meanwhile
                        yield entry, entry.stat(follow_symlinks=False)

    def _count_file(self, status: os.stat_result) -> int:
        """Return the bytes that a file occupies on the disk, or 0 if another hard link to it was already counted."""
        if status.st_nlink > 1 and not stat.S_ISDIR(status.st_mode):
            if (status.st_dev, status.st_ino) in self._linked_files:
                return 0
            self._linked_files.add((status.st_dev, status.st_ino))
        return status.st_blocks * STAT_BLOCK_BYTES
