"""Writes files, links and directories atomically, and restores their originals from the manifest, whose entries stay.

A new file gets a temporary name, owner and mode, and is synced before it is renamed (man 2 rename, man 2 fsync); then the
directory is synced. The temporary name is always the same, so the next run replaces a file that was left.

The FAT partition of a Pi's card has neither modes nor owners. There a file keeps the usual ones, if everybody may read it.
"""

from __future__ import annotations

import os
import re
import shutil
import stat
from dataclasses import field
from pathlib import Path, PurePosixPath
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.portable.atomic import open_replacement, replace_link, sync_directory
from picluster.provision.remote.failure import Failure, build_write_failure
from picluster.provision.remote.manifest import Entry
from picluster.provision.remote.node import STATE
from picluster.provision.remote.step_context import StepContext
from picluster.provision.steps import Step

OWN_UNIT = re.compile(r"/etc/systemd/system/(picluster[^/]*\.(?:service|timer|path|slice))")
UNIT_FILES = tuple(f"{place}/systemd/system/" for place in ("/etc", "/run", "/lib", "/usr/lib"))
OTHERS_READ = 0o044
MAX_WRITTEN_BYTES = 1024 * 1024
"""The largest inventory fits."""
WHOLLY_OURS = (
    "/var/lib/picluster-history",
    "/var/cache/picluster-backup",
    "/var/lib/picluster-rehearsals",
    "/var/lib/picluster-orders",
    "/var/lib/picluster-logs",
    "/var/lib/picluster-nightly",
    "/var/cache/picluster-nightly",
)
"""Directories that are removed with their content."""


@frozen_dataclass
class Write(Step):
    """Write a file with content, owner and mode, atomically and synced. A replaced file is kept for `reset`."""

    path: str
    content: bytes = field(repr=False)
    mode: int = 0o644
    owner: str = "root:root"
    secret: bool = False

    def __post_init__(self) -> None:
        if len(self.content) > MAX_WRITTEN_BYTES:
            raise ValueError(f"{self.path}: {len(self.content)} bytes exceed the limit for a step")

    @property
    def may_touch_folders(self) -> bool:
        return not self.path.startswith(("/etc/", f"{STATE}/"))

    @property
    def emptied_paths(self) -> tuple[str, ...]:
        return () if self.content.strip(b"\0") else (self.path,)

    def apply(self, context: StepContext) -> bool:
        return write_content(context, self.path, self.content, self.mode, self.owner)


def write_content(context: StepContext, path: str, content: bytes, mode: int, owner: str) -> bool:
    """Give a file this content, mode and owner, after recording the original in the manifest. Returns whether anything has
    changed. Raises Failure, and then nothing has changed."""
    real_path = context.node.locate(path)
    owner_ids = context.node.resolve_owner(owner)
    try:
        status = _read_status(real_path)
        if status is not None and stat.S_ISDIR(status.st_mode):
            raise Failure(f"{path} is a directory, expected a file; move it elsewhere, then run this again")
        if status is not None and stat.S_ISREG(status.st_mode) and real_path.read_bytes() == content:
            return _correct_permissions(context, path, real_path, mode, owner_ids)
        make_parents(context, path)
        context.manifest.record_original(path)
        put_file(real_path, content, mode, owner_ids)
    except OSError as error:
        raise build_write_failure(path, error) from error
    if status is None and (unit_match := OWN_UNIT.fullmatch(path)):
        context.new_units.add(unit_match[1])
    else:
        _note_if_unit_file(context, path)
    return True


@frozen_dataclass
class Remove(Step):
    """Remove a file or an empty directory, which is kept for `reset`. Our virtual environments are removed with their
    content."""

    path: str

    @property
    def emptied_paths(self) -> tuple[str, ...]:
        return (self.path,)

    def apply(self, context: StepContext) -> bool:
        real_path = context.node.locate(self.path)
        try:
            status = _read_status(real_path)
            if status is None:
                return False
            if context.manifest.was_created_by_us("environment", self.path):
                shutil.rmtree(real_path)
            else:
                context.manifest.record_original(self.path)
                if stat.S_ISDIR(status.st_mode):
                    real_path.rmdir()
                else:
                    real_path.unlink()
            sync_directory(real_path.parent)
        except OSError as error:
            raise Failure(f"{self.path} cannot be removed: {error.strerror}") from error
        _note_if_unit_file(context, self.path)
        return True


@frozen_dataclass
class MakeDirectory(Step):
    """Create a directory, or correct its mode and owner."""

    path: str
    mode: int = 0o755
    owner: str = "root:root"
    as_it_is: bool = False
    """Whether an existing one keeps its mode and owner."""

    def apply(self, context: StepContext) -> bool:
        owner_ids = context.node.resolve_owner(self.owner)
        real_path = context.node.locate(self.path)
        try:
            status = _read_status(real_path)
            if status is not None:
                if not stat.S_ISDIR(status.st_mode):
                    raise Failure(f"{self.path} exists but is not a directory; move it elsewhere, then run this again")
                return not self.as_it_is and _correct_permissions(context, self.path, real_path, self.mode, owner_ids)
            make_parents(context, self.path)
            _make_directory(context, self.path, self.mode)
            set_permissions(real_path, self.mode, owner_ids)
        except OSError as error:
            raise build_write_failure(self.path, error) from error
        return True


@frozen_dataclass
class MakeLink(Step):
    """Create a symbolic link, or replace it atomically. Fails if a directory is in its place."""

    path: str
    target: str

    def apply(self, context: StepContext) -> bool:
        real_path = context.node.locate(self.path)
        try:
            status = _read_status(real_path)
            if status is not None and stat.S_ISLNK(status.st_mode) and os.fspath(real_path.readlink()) == self.target:
                return False
            if status is not None and stat.S_ISDIR(status.st_mode):
                raise Failure(f"{self.path} is a directory, expected a link; move it elsewhere, then run this again")
            make_parents(context, self.path)
            context.manifest.record_original(self.path)
            put_link(real_path, self.target)
        except OSError as error:
            raise build_write_failure(self.path, error) from error
        _note_if_unit_file(context, self.path)
        return True


def make_parents(context: StepContext, path: str) -> None:
    """Create the missing directories above a path, and record them in the manifest."""
    parts = path.split("/")[1:-1]
    for length in range(1, len(parts) + 1):
        parent = "/" + "/".join(parts[:length])
        if not context.node.locate(parent).is_dir():
            _make_directory(context, parent, 0o755)


def put_file(
    path: Path, content: bytes, mode: int, owner_ids: tuple[int, int] | None = None, mtime_ns: int | None = None
) -> None:
    """Write or replace a file atomically, and sync it. Without `owner_ids` it belongs to this user. Raises OSError, and then
    nothing has changed.

    `mode` has its permission bits. `mtime_ns`, if given, becomes its access and modification time.
    """
    temporary_path = locate_temporary_file(path)
    with open_replacement(path, 0o600, durable=True, draft=temporary_path) as file:
        file.write(content)
        file.flush()
        set_permissions(temporary_path, mode, owner_ids)
        if mtime_ns is not None:
            os.utime(temporary_path, ns=(mtime_ns, mtime_ns))


def put_link(path: Path, target: str) -> None:
    """Create a symbolic link atomically, in place of anything but a directory. Raises OSError.

    The link is at `path`, and points to `target`.
    """
    replace_link(path, target, draft=locate_temporary_file(path))
    sync_directory(path.parent)


def locate_temporary_file(path: Path) -> Path:
    """Return the hidden path beside a file under which its replacement is written before the rename."""
    return path.with_name(f".{path.name}.picluster-new")


def _read_status(path: Path) -> os.stat_result | None:
    """Return the status of a path without following a link, or None if nothing is there."""
    try:
        return path.lstat()
    except (FileNotFoundError, NotADirectoryError):
        return None


def _make_directory(context: StepContext, path: str, mode: int) -> None:
    """Record a directory in the manifest, create it, and sync its parent."""
    context.manifest.record_original(path)
    real_path = context.node.locate(path)
    real_path.mkdir(mode=mode)
    sync_directory(real_path.parent)


def _correct_permissions(context: StepContext, path: str, real_path: Path, mode: int, owner_ids: tuple[int, int]) -> bool:
    """Give a path this mode and owner, after recording the original in the manifest. Returns whether either has changed.

    `path` is the name for the manifest, and `real_path` the file that is changed. `owner_ids` are the user and group ID.
    """
    before = _read_permissions(real_path)
    if before == (mode, *owner_ids):
        return False
    context.manifest.record_original(path)
    set_permissions(real_path, mode, owner_ids)
    return _read_permissions(real_path) != before


def _read_permissions(path: Path) -> tuple[int, int, int]:
    status = path.lstat()
    return stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid


def set_permissions(path: Path, mode: int, owner_ids: tuple[int, int] | None) -> None:
    """Set the mode of a path, and its owner if one is given.

    The owner comes first, since chown removes the setuid and setgid bits (man 2 chown). If the file system refuses even
    root, as FAT does, that is ignored for a file that everybody may read. `owner_ids` are the user and group ID.
    """
    try:
        if owner_ids is not None and _read_permissions(path)[1:] != owner_ids:
            os.chown(path, *owner_ids)
        if _read_permissions(path)[0] != mode:
            path.chmod(mode)
    except PermissionError:
        if mode & OTHERS_READ != OTHERS_READ or os.geteuid() != 0:
            raise


def _note_if_unit_file(context: StepContext, path: str) -> None:
    """Note that systemd must be reloaded, if the changed path is in one of its unit directories."""
    context.units_written |= path.startswith(UNIT_FILES)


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
        _note_if_unit_file(context, path)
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
