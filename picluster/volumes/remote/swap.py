"""The one way to replace what a folder of a volume has: stage the new data, swap it in, keep the old.

The caller stages, and has stopped the services. A marker in the volume refuses their start from before the first change
until all folders are complete and on their disk, so half of a swap is never taken for data. Each step can be repeated.
Restores, the undo of updates, `services copy` and `volumes kept` go this way. Only btrfs has a better one, which updates
use: it exchanges two subvolumes in one step.
"""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Callable, Collection
from pathlib import Path

from picluster.volumes.remote.folders import MARK

LONGEST_S = 86_400.0
FOLDERS_NOTE = "swap"
"""The content of the marker while some folders are swapped, as opposed to a restore of the whole volume."""
Run = Callable[..., object]
"""Runs a program, given as words and `most_s`, and raises if that fails."""


def place_marker(run: Run, marker: Path, note: str = "") -> None:
    """Create and sync the marker file that keeps services from starting on the volume. A link that a service may have put in
    its place is removed first. Raises OSError. `note` is the content of a new marker; an existing one keeps its own."""
    if marker.is_symlink():
        marker.unlink()
    if not marker.exists():
        with os.fdopen(os.open(marker, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o644), "w") as file:
            file.write(note)
    sync_file_system(run, marker.parent)


def remove_marker(run: Run, marker: Path) -> None:
    """Remove the marker file, so that services may start on the volume again. Its folder keeps its timestamps. Raises
    OSError."""
    status = marker.parent.stat()
    marker.unlink(missing_ok=True)
    os.utime(marker.parent, ns=(status.st_atime_ns, status.st_mtime_ns))
    sync_file_system(run, marker.parent)


def empty_folder(run: Run, folder: Path, spare: Collection[Path], keep_in: Path | None = None) -> None:
    """Remove all entries of a folder except those in `spare`. They are moved into `keep_in`, or deleted without it, if the
    caller has kept them elsewhere. Raises OSError."""
    if keep_in is not None:
        keep_in.mkdir(parents=True, exist_ok=True)
        _copy_properties(folder, keep_in)
    for entry in sorted(set(folder.iterdir()).difference(spare)):
        if keep_in is not None:
            entry.rename(keep_in / entry.name)
        elif entry.is_symlink() or not entry.is_dir():
            entry.unlink()
        else:
            run("find", str(entry), "-xdev", "-delete", most_s=LONGEST_S)


def replace_content(
    run: Run, folder: Path, staged: Path, spare: Collection[Path], *, keep_in: Path | None = None, copies: bool = False
) -> None:
    """Give the folder the content, owner, mode and attributes of `staged`. The folder's own identity mark stays.

    The old content is moved into `keep_in`, or else deleted. `spare` are entries that stay, such as the marker. `staged` is
    removed, unless `copies` is set. Raises OSError.
    """
    status = staged.stat()
    empty_folder(run, folder, spare, keep_in)
    entries = [entry for entry in sorted(staged.iterdir()) if folder / entry.name not in spare]
    if copies or not all(_try_to_move(entry, folder) for entry in entries):
        mark = {name: os.getxattr(folder, name) for name in _list_attributes(folder) if name == MARK}
        run("cp", "--archive", "--one-file-system", "--reflink=auto", f"{staged}/.", f"{folder}/", most_s=LONGEST_S)
        for name, value in mark.items():
            os.setxattr(folder, name, value)
    _copy_properties(staged, folder)
    os.utime(folder, ns=(status.st_atime_ns, status.st_mtime_ns))
    sync_file_system(run, folder)
    if not copies:
        shutil.rmtree(staged)


def sync_file_system(run: Run, path: Path) -> None:
    """Write all pending data of the path's file system to its disk."""
    run("sync", "--file-system", str(path), most_s=LONGEST_S)


def _try_to_move(entry: Path, folder: Path) -> bool:
    """Rename the entry into the folder. Returns False if that is impossible, since the folder is in another subvolume or
    mount."""
    try:
        entry.rename(folder / entry.name)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        return False
    return True


def _copy_properties(source: Path, target: Path) -> None:
    """Give `target` the owner, mode and extended attributes of `source`, except for the identity mark."""
    status = source.stat()
    os.chown(target, status.st_uid, status.st_gid)
    target.chmod(status.st_mode & 0o7777)
    for name in _list_attributes(source):
        if name != MARK:
            os.setxattr(target, name, os.getxattr(source, name))


def _list_attributes(folder: Path) -> list[str]:
    """Return the names of the folder's extended attributes, or none if its file system does not support them."""
    try:
        return os.listxattr(folder)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        return []
