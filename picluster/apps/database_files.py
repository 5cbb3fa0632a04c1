"""Keeps the logs of SQLite databases that a container mounts as single files.

SQLite writes NAME-wal or NAME-journal beside the database (sqlite.org/tempfiles.html). The first has the latest commits, and
without the second an interrupted transaction damages the database. A layer keeps them too, but not for a node with another
architecture, and not every container has one. So the folder around the file comes from the volume where that is possible.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterator, Sequence

from picluster.apps.compose.draft import ServiceDraft, Stack
from picluster.apps.mounts.layer_volumes import can_keep_layer
from picluster.core.model.containers import database_folder, is_within
from picluster.inventory.apps import Weight
from picluster.inventory.images.known_images import program_of
from picluster.inventory.service_spec import MountSpec

DATABASE_NAME = re.compile(r".*\.(?:db3?|s3db|sqlite3?)", re.IGNORECASE)
SQLITE_HEADER = b"SQLite format 3\0"
PROGRAMS_WITHOUT_SQLITE = ("filebrowser",)
"""These are commonly given an empty file with such a name, and keep all in that one file."""
SYSTEM_FOLDER = re.compile(
    r"/(?:etc|usr|usr/(?:lib|local|share)|var|var/lib|s?bin|lib\w*|tmp|(?:dev|proc|run|sys)(?:/.*)?)?"
)
"""These are too large or too special to be copied into a volume."""
ADVICE = 'Mount its folder instead: see "A database in a single file" in `picluster docs compose-support`'


def find_database_files(draft: ServiceDraft, all_drafts: Collection[ServiceDraft], stack: Stack) -> None:
    """Note the service's databases that get a folder for their logs, and report each whose log has neither that nor a layer.
    Call this when all services have their mounts."""
    for path, source, target in draft.written_paths:
        mount = next((mount for mount in draft.mounts if mount.target == target and mount.volume), None)
        if mount is None or _has_lasting_folder(draft, target):
            continue
        beginning = stack.files.read_beginning(source, len(SQLITE_HEADER)) if source else None
        has_database_name = DATABASE_NAME.fullmatch(source) or DATABASE_NAME.fullmatch(target)
        may_be_sqlite = beginning is None and has_database_name and program_of(draft.image) not in PROGRAMS_WITHOUT_SQLITE
        if beginning != SQLITE_HEADER and not may_be_sqlite:
            continue
        if _can_get_folder(draft, target) and not _is_shared(mount, draft, all_drafts):
            draft.database_files.append(target)
        elif not can_keep_layer(draft.container, None):
            problem = f"{target} {'looks like' if may_be_sqlite else 'is'} an SQLite database whose WAL is not in a volume"
            stack.notes.add_unsupported(path, f"{problem}. A crash loses its latest changes", ADVICE, Weight.LOSES_DATA)


def list_log_folders(draft: ServiceDraft, placed_mounts: Sequence[MountSpec]) -> Iterator[MountSpec]:
    """Yield a mount for the folder of each database. `placed_mounts` name the volumes in which those are in the end."""
    databases = (mount for mount in placed_mounts if mount.target in draft.database_files and mount.volume and mount.path)
    volumes = {posixpath.dirname(mount.target): mount.volume for mount in databases}
    for folder, volume in volumes.items():
        yield MountSpec(volume, database_folder(draft.name, folder), folder)


def _has_lasting_folder(draft: ServiceDraft, target: str) -> bool:
    outer_mounts = (mount for mount in draft.mounts if is_within(posixpath.dirname(target), mount.target))
    mount = max(outer_mounts, key=lambda mount: len(mount.target), default=None)
    return mount is not None and not mount.read_only and (bool(mount.volume) or mount.path in draft.shares)


def _can_get_folder(draft: ServiceDraft, target: str) -> bool:
    """Return whether the folder around a mounted file is the image's own, so that a copy of it can stand for it."""
    folder = posixpath.dirname(target)
    mount_targets = (*draft.container.mount_targets, *(mount.target for mount in draft.mounts))
    return not SYSTEM_FOLDER.fullmatch(folder) and not any(is_within(folder, outer) for outer in mount_targets)


def _is_shared(mount: MountSpec, draft: ServiceDraft, all_drafts: Collection[ServiceDraft]) -> bool:
    """Return whether another container has the same file, and so would not see its log."""
    others = (other_mount for other in all_drafts if other is not draft for other_mount in other.mounts)
    return any((other.volume, other.path) == (mount.volume, mount.path) for other in others)
