"""Restores what was at a path before our first change: for `reset`, and for files that left the inventory.

The manifest has the original state. Its entries stay, for later changes of the same path.
"""

from __future__ import annotations

import os
import shutil
import stat
from pathlib import Path, PurePosixPath
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.portable.atomic import sync_directory
from picluster.provision.remote.failure import build_write_failure
from picluster.provision.remote.manifest import Entry
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.files import (
    locate_temporary_file,
    note_if_unit_file,
    put_file,
    put_link,
    set_permissions,
)
from picluster.provision.steps import Step

WHOLLY_OURS = (
    "/var/lib/picluster-history",
    "/var/cache/picluster-backup",
    "/var/lib/picluster-rehearsals",
    "/var/lib/picluster-orders",
    "/var/lib/picluster-logs",
)
"""Directories that are removed with their content."""


@frozen_dataclass
class Restore(Step):
    """Put back what was at a path before picluster changed it. A path that we never changed stays. Directories that we made
    for the file are removed if they are empty."""

    path: str

    @property
    def emptied_paths(self) -> tuple[str, ...]:
        return (self.path,)

    def apply(self, context: StepContext) -> bool:
        entry = next(
            (entry for entry in context.manifest.entries if (entry["kind"], entry["name"]) == ("path", self.path)), None
        )
        if entry is None:
            return False
        changed = restore_path(context, entry)
        for parent in map(str, PurePosixPath(self.path).parents):
            real_path = context.node.locate(parent)
            if not context.manifest.was_created_by_us("path", parent) or not real_path.is_dir() or any(real_path.iterdir()):
                break
            _remove_created_path(context, real_path, parent)
        return changed


def restore_path(context: StepContext, entry: Entry) -> bool:
    """Put back the original that a manifest entry records, or remove the path if there was none. Returns whether anything
    has changed."""
    path = entry["name"]
    original = entry["before"]
    real_path = context.node.locate(path)
    try:
        locate_temporary_file(real_path).unlink(missing_ok=True)
        changed = (
            _remove_created_path(context, real_path, path)
            if original is None
            else _restore_original(context, real_path, original)
        )
    except OSError as error:
        raise build_write_failure(path, error) from error
    if changed:
        note_if_unit_file(context, path)
    return changed


def _remove_created_path(context: StepContext, real_path: Path, path: str) -> bool:
    """Remove a file or directory that picluster has created, and return whether it was removed. A directory with files
    stays, unless it is in `WHOLLY_OURS`.

    `real_path` is what is removed. `path` is its name in `WHOLLY_OURS`, and in the message that a directory stays.
    """
    try:
        status = real_path.lstat()
    except (FileNotFoundError, NotADirectoryError):
        return False
    if not stat.S_ISDIR(status.st_mode):
        real_path.unlink()
    elif path in WHOLLY_OURS:
        shutil.rmtree(real_path)
    elif any(True for _ in real_path.iterdir()):
        context.emit(f"keeping {path}: it contains files that picluster did not create")
        return False
    else:
        real_path.rmdir()
    sync_directory(real_path.parent)
    return True


def _restore_original(context: StepContext, real_path: Path, original: dict[str, Any]) -> bool:
    """Recreate the link, directory or file that the manifest has recorded. Returns False only for a link that is already
    right.

    `original` is the manifest's record. It is restored at `real_path`, replacing a file there and creating missing parents.
    """
    if not real_path.parent.is_dir():
        real_path.parent.mkdir(parents=True)
    if original["type"] == "link":
        if real_path.is_symlink() and os.fspath(real_path.readlink()) == original["target"]:
            return False
        put_link(real_path, original["target"])
        return True
    owner_ids = context.node.resolve_owner(original["owner"])
    if original["type"] == "directory":
        real_path.mkdir(exist_ok=True)
        set_permissions(real_path, original["mode"], owner_ids)
        return True
    content = (context.node.state_path("kept") / original["kept"]).read_bytes()
    put_file(real_path, content, original["mode"], owner_ids, original["mtime_ns"])
    return True
