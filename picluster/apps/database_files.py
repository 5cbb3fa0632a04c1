"""Finds SQLite databases that a container mounts as single files.

SQLite writes NAME-wal or NAME-journal beside the database (sqlite.org/tempfiles.html). Beside a mounted file, these lie in
the container's own layer, which neither a restart nor a takeover keeps. The first has the latest commits, and without the
second an interrupted transaction damages the database.
"""

from __future__ import annotations

import posixpath
import re

from picluster.apps.compose.draft import ServiceDraft, Stack
from picluster.core.model.containers import is_within
from picluster.inventory.apps import Weight
from picluster.inventory.survival import program_of

SQLITE_HEADER = b"SQLite format 3\0"
DATABASE_NAME = re.compile(r".*\.(?:db3?|s3db|sqlite3?)", re.IGNORECASE)
PROGRAMS_WITHOUT_SQLITE = ("filebrowser",)
"""These are commonly given an empty file with such a name, and keep all in that one file."""
ADVICE = "Mount its folder instead: `picluster docs compose-support`, A database in a single file"


def warn_of_database_files(draft: ServiceDraft, stack: Stack) -> None:
    """Take the ✓ from a service that may lose the log of a database. Call this when it has all of its mounts."""
    for path, source, target in draft.written_paths:
        if _has_lasting_folder(draft, target) or not any(mount.target == target and mount.volume for mount in draft.mounts):
            continue
        beginning = stack.files.read_beginning(source, len(SQLITE_HEADER)) if source else None
        has_database_name = DATABASE_NAME.fullmatch(source) or DATABASE_NAME.fullmatch(target)
        may_be_sqlite = beginning is None and has_database_name and program_of(draft.image) not in PROGRAMS_WITHOUT_SQLITE
        if beginning == SQLITE_HEADER or may_be_sqlite:
            problem = f"{target} {'looks like' if may_be_sqlite else 'is'} an SQLite database, whose log lies in no volume"
            stack.notes.add_unsupported(path, f"{problem}. A crash loses its latest changes", ADVICE, Weight.LOSES_DATA)


def _has_lasting_folder(draft: ServiceDraft, target: str) -> bool:
    outer_mounts = (mount for mount in draft.mounts if is_within(posixpath.dirname(target), mount.target))
    mount = max(outer_mounts, key=lambda mount: len(mount.target), default=None)
    return mount is not None and not mount.read_only and (bool(mount.volume) or mount.path in draft.shares)
