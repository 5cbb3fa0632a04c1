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

from picluster.provision.remote.edits.folders import MARK

LONGEST_S = 86_400.0
Run = Callable[..., object]
"""Runs a program, given as words and `most_s`, and raises if that fails."""


def hold(run: Run, marker: Path, note: str = "") -> None:
    """A service may have put a link in the marker's place. Raises OSError."""
    if marker.is_symlink():
        marker.unlink()
    if not marker.exists():
        with os.fdopen(os.open(marker, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o644), "w") as file:
            file.write(note)
    sync(run, marker.parent)


def release(run: Run, marker: Path) -> None:
    """Raises OSError."""
    about = marker.parent.stat()
    marker.unlink(missing_ok=True)
    os.utime(marker.parent, ns=(about.st_atime_ns, about.st_mtime_ns))
    sync(run, marker.parent)


def empty(run: Run, folder: Path, spare: Collection[Path], keep_in: Path | None = None) -> None:
    """Move what it has into `keep_in`, or delete it if the caller has kept it elsewhere. Raises OSError."""
    if keep_in is not None:
        keep_in.mkdir(parents=True, exist_ok=True)
        _take_properties(folder, keep_in)
    for entry in sorted(set(folder.iterdir()).difference(spare)):
        if keep_in is not None:
            entry.rename(keep_in / entry.name)
        elif entry.is_symlink() or not entry.is_dir():
            entry.unlink()
        else:
            run("find", str(entry), "-xdev", "-delete", most_s=LONGEST_S)


def swap(
    run: Run, folder: Path, staged: Path, spare: Collection[Path], *, keep_in: Path | None = None, copies: bool = False
) -> None:
    """The folder gets the content, owner, mode and attributes of `staged`; its own mark stays. `spare` are entries that
    stay, such as the marker. With `copies`, `staged` stays as it is. Raises OSError."""
    about = staged.stat()
    empty(run, folder, spare, keep_in)
    entries = [entry for entry in sorted(staged.iterdir()) if folder / entry.name not in spare]
    if copies or not all(_is_moved(entry, folder) for entry in entries):
        mark = {name: os.getxattr(folder, name) for name in _attributes(folder) if name == MARK}
        run("cp", "--archive", "--one-file-system", "--reflink=auto", f"{staged}/.", f"{folder}/", most_s=LONGEST_S)
        for name, value in mark.items():
            os.setxattr(folder, name, value)
    _take_properties(staged, folder)
    os.utime(folder, ns=(about.st_atime_ns, about.st_mtime_ns))
    sync(run, folder)
    if not copies:
        shutil.rmtree(staged)


def sync(run: Run, place: Path) -> None:
    run("sync", "--file-system", str(place), most_s=LONGEST_S)


def _is_moved(entry: Path, folder: Path) -> bool:
    """Nothing can be renamed into another subvolume or mount."""
    try:
        entry.rename(folder / entry.name)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        return False
    return True


def _take_properties(source: Path, target: Path) -> None:
    about = source.stat()
    os.chown(target, about.st_uid, about.st_gid)
    target.chmod(about.st_mode & 0o7777)
    for name in _attributes(source):
        if name != MARK:
            os.setxattr(target, name, os.getxattr(source, name))


def _attributes(folder: Path) -> list[str]:
    try:
        return os.listxattr(folder)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        return []
