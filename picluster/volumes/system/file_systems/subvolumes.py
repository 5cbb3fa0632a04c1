"""Changes the subvolumes and marker files of a volume in steps that survive a power cut and a full file system.

`top` is the mount point of the file system, whose layout is described in `picluster.volumes.system.btrfs`.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from picluster.core.portable.atomic import write_atomically
from picluster.core.system.programs import run
from picluster.errors import VolumeError
from picluster.volumes.rules.snapshots import sort_snapshot_names
from picluster.volumes.system.btrfs_kernel import (
    delete_subvolume,
    sync_file_system,
)

LONGEST_COPY_S = 86_400.0
START_SPARE = "spare-for-start"
SPARE_MIB = {START_SPARE: 8, "spare": 8}
START_HEADROOM_MIB = 4
"""Stays free for a start, since the layer of a container cannot be mounted without it."""
MIB = 1 << 20


def copy_into_subvolume(source: Path, target: Path, *, with_files: bool = True) -> None:
    """Create the subvolume `target` with the owner, mode and, if wanted, the files of the directory `source`. It is empty if
    there is no such directory.

    The files are copied only with `with_files`. What an interrupted attempt has left is deleted first.
    """
    temporary = target.with_name("first")
    if temporary.exists():
        run("btrfs", "subvolume", "delete", str(temporary))
    run("btrfs", "subvolume", "create", str(temporary))
    if source.is_dir():
        shutil.copystat(source, temporary)
        os.chown(temporary, source.stat().st_uid, source.stat().st_gid)
    if source.is_dir() and with_files:
        run("cp", "--archive", f"{source}/.", str(temporary), most_s=LONGEST_COPY_S)
    sync_file_system(temporary)
    temporary.rename(target)


def copy_subvolumes(source: Path, target: Path) -> None:
    """Copy each subvolume of the directory `source` durably into the directory `target`, unless an earlier attempt has."""
    target.mkdir(exist_ok=True)
    for name in sorted(list_names(source) - list_names(target)):
        copy_into_subvolume(source / name, target / name)
    sync_file_system(target)


def list_names(directory: Path) -> set[str]:
    return set(os.listdir(directory))  # noqa: PTH208  paths cost several times as much


def list_incomplete_snapshots(top: Path) -> list[str]:
    """Return the snapshots that lack their mark, and the marks that lack their snapshot.

    `top` is the mount point of the volume's btrfs file system.
    """
    names = list_names(top)
    stems = {name.partition(".")[0] for name in names}
    return sort_snapshot_names(stem for stem in stems if not {stem, f"{stem}.done"} <= names)


def delete_snapshot(top: Path, name: str) -> None:
    """Delete a snapshot and its marker files, as far as they exist.

    `top` is the mount point of the volume's btrfs file system.
    """
    for mark in ("done", "base"):
        (top / f"{name}.{mark}").unlink(missing_ok=True)
    if (top / name).exists():
        delete_subvolume(top / name)


def write_with_spare_space(top: Path, write: Callable[[], object], *, is_in_use: bool) -> None:
    """Call `write`, and if it fails, free the volume's spare space and call it again. Then reserve that space again.

    Without a new snapshot the old one could not be deleted, and would keep the space of deleted files forever. A running app
    may take the freed space first, so a part of it is freed only while the volume is not in use: that lets the app start.
    `top` is the mount point of the volume's btrfs file system.
    """
    names = [name for name in SPARE_MIB if not (is_in_use and name == START_SPARE)]
    borrowed_bytes: dict[str, int] = {}
    try:
        if not is_in_use and _read_free_mib(top) < START_HEADROOM_MIB:
            _free_spare_space(top, names)
        write()
    except (VolumeError, OSError):
        if not (freed_bytes := _free_spare_space(top, names)):
            raise
        borrowed_bytes = freed_bytes if is_in_use else {}
        write()
    finally:
        with suppress(OSError, VolumeError):  # the next call takes the rest
            _reserve_spare_space(top, borrowed_bytes)


def _reserve_spare_space(top: Path, borrowed_bytes: Mapping[str, int]) -> None:
    """Fill the spare files from the space above the headroom, and in any case up to `borrowed_bytes`."""
    room_mib = free_mib = _read_free_mib(top)
    for name, size_mib in SPARE_MIB.items():
        with (top / name).open("ab") as file:
            for offset in range(file.tell(), size_mib * MIB, MIB):
                if offset >= borrowed_bytes.get(name, 0) and room_mib <= START_HEADROOM_MIB:
                    break
                os.posix_fallocate(file.fileno(), offset, MIB)
                room_mib -= 1
    if room_mib < min(free_mib, 2 * START_HEADROOM_MIB):
        sync_file_system(top)  # until then, btrfs reports that space as free


def _read_free_mib(top: Path) -> int:
    return shutil.disk_usage(top).free // MIB


def _free_spare_space(top: Path, names: Iterable[str]) -> dict[str, int]:
    """Delete these files, and return the sizes of those that existed."""
    sizes = {name: (top / name).stat().st_size for name in names if (top / name).exists()}
    for name in sizes:
        (top / name).unlink()
    if sizes:
        sync_file_system(top)
    return sizes


def write_turn_file(top: Path, turn: int) -> None:
    """Store, atomically and durably, the turn in which `live` is used. Without it, the newest data would be set aside after
    a power cut.

    `top` is the mount point of the volume's btrfs file system.
    """
    write_atomically(top / "turn", str(turn).encode())
    sync_file_system(top)
