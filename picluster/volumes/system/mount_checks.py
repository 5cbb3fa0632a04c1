"""Whose mount is at a volume's path, and whether its data is stored in the way that the inventory names."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from picluster.core.model.containers import Volume, derive_mirror_number
from picluster.core.system.mounts import mount_at
from picluster.errors import DataMisplacedError
from picluster.volumes.system.data_versions import check_version

DRBD_MAJOR = 147
EXT4_MAGIC = b"\x53\xef"
EXT4_MAGIC_AT = 1080
OTHER_KIND = "its data was stored with a different `keep` mode, in {}. Run picluster up"


def is_mounted_from(path: Path, top: Path) -> bool:
    """Return whether a directory from below the mount point `top` is mounted at `path`."""
    path_mount = mount_at(path)
    top_mount = mount_at(top)
    return bool(
        path_mount and top_mount and path_mount.device == top_mount.device and path_mount.root.is_relative_to(top_mount.root)
    )


def check_place(place: Path, volume: Volume) -> None:
    """Raise DataElsewhereError if a service would use other data than that which is copied, or data of a later version.
    `place` has the files of all volumes."""
    if volume.mirrored:
        _check_no_snapshots(volume, place)
    else:
        check_no_mirror(volume, place)
    path = Path(volume.path)
    if (mount := mount_at(path)) is not None:
        is_mirror = mount.device == f"{DRBD_MAJOR}:{derive_mirror_number(volume.name)}"
        if not (is_mirror if volume.mirrored else is_mounted_from(path, place / volume.name)):
            raise DataMisplacedError(f"something else is mounted at {path}. Give [volumes.{volume.name}] another path")
    check_version(place / volume.name, volume, is_open=mount is not None)


def check_no_mirror(volume: Volume, folder: Path) -> None:
    """Raise DataMisplacedError if a volume that is now copied by snapshots has its data in a mirror's file in this
    folder."""
    if _has_file_system(file := folder / f"{volume.name}.drbd"):
        raise DataMisplacedError(OTHER_KIND.format(file.name))


def _check_no_snapshots(volume: Volume, place: Path) -> None:
    """Raise DataMisplacedError if a mirror is empty, while snapshots have the volume's data. Its disk must be attached."""
    disk = place / f"{volume.name}.disk"
    file = f"{volume.name}.drbd"
    for snapshots in (place / f"{volume.name}.btrfs", disk / volume.name):
        if snapshots.exists() and not any(_has_file_system(folder / file) for folder in (place, disk)):
            raise DataMisplacedError(OTHER_KIND.format(snapshots.relative_to(place)))


def _has_file_system(file: Path) -> bool:
    """Return whether the file exists and contains an ext4 file system."""
    with suppress(FileNotFoundError), file.open("rb") as stream:
        stream.seek(EXT4_MAGIC_AT)
        return stream.read(len(EXT4_MAGIC)) == EXT4_MAGIC
    return False
