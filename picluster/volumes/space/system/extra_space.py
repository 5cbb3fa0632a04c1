"""Keeps data that was set aside from taking the space of an app whose volume has a configured size.

That data may exist nowhere else, so it is not deleted. Instead the file is larger for as long as the data is there.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import Volume
from picluster.core.model.volume_space import LEAST_GROWN_MB
from picluster.volumes.remote.copies import list_applied
from picluster.volumes.rules.kept_names import BEFORE_UPDATE
from picluster.volumes.rules.space_ranks import Rank
from picluster.volumes.space import sizing
from picluster.volumes.space.system.image import Image, open_image
from picluster.volumes.system.reserved_files import OWN_SIZE, STAT_BLOCK, read_own_size


def measure_files(folder: Path) -> int:
    """Return the bytes that the files below a folder occupy, like `du`. Files that are deleted meanwhile do not count.
    Raises OSError."""
    total_bytes = 0
    folders = [str(folder)]
    while folders:
        with suppress(FileNotFoundError, NotADirectoryError), os.scandir(folders.pop()) as entries:
            for entry in entries:
                with suppress(FileNotFoundError):
                    status = entry.stat(follow_symlinks=False)
                    total_bytes += status.st_blocks * STAT_BLOCK // max(1, status.st_nlink)
                    if entry.is_dir(follow_symlinks=False):
                        folders.append(entry.path)
    return total_bytes


FITTING_SHARE = 0.9


def list_set_aside(top: Path, *, is_receiving: bool) -> list[Path]:
    """Return the folders of a volume with data that was set aside, and that needs extra space. Raises OSError.

    On a node that receives copies, `live` is about to be set aside, and counts too. Data from before an update is deleted
    when space is short, and so is left out. `is_receiving` says that this node receives copies. `top` is the mount point of
    the volume's btrfs file system.
    """
    folders = [folder for folder in top.glob("kept/*") if not folder.name.startswith(BEFORE_UPDATE)]
    return [*folders, top / "live"] if is_receiving and (top / "live").exists() else folders


def add_extra_space(volume: Volume, file: Path, folders: list[Path], rank: Rank = Rank.RUNNING_APP) -> None:
    """Enlarge the file by what these folders hold, as far as the card has room for a volume of this rank. Raises VolumeError
    or OSError."""
    top = file.with_suffix("")
    snapshots = list_applied(top)
    present_folder = top / ("live" if (top / "live").exists() or not snapshots else snapshots[-1])
    held_bytes = sum(map(measure_files, folders))
    app_bytes = 0 if present_folder in folders else measure_files(present_folder)
    with open_image(file, rank) as image:
        unshared_bytes = image.measure().used_bytes - app_bytes  # blocks that the app's files share cost nothing
        _enlarge(volume, file, image, min(held_bytes, unshared_bytes))


def add_space_for_copy(volume: Volume, file: Path, copy_bytes: int) -> None:
    """Enlarge the file if a whole copy may not fit beside the old data, which stays until that has arrived. `copy_bytes`
    is 0 if the sender does not tell. Raises VolumeError."""
    with open_image(file, Rank.CURRENT_COPY) as image:
        usage = image.measure()
        if usage.used_bytes + (copy_bytes or usage.used_bytes) > usage.size_bytes * FITTING_SHARE:
            _enlarge(volume, file, image, usage.used_bytes)


def _enlarge(volume: Volume, file: Path, image: Image, extra_bytes: int) -> None:
    """Enlarge the volume's file to `extra_bytes` beyond its regular size, as far as the card has room, and note the regular
    size in an attribute."""
    present_bytes = image.measure().size_bytes
    own_bytes = max(read_own_size(file) or file.stat().st_size, volume.size_mb * MEGABYTE)
    wanted_bytes = max(own_bytes + extra_bytes, LEAST_GROWN_MB * MEGABYTE)
    size_bytes = min(wanted_bytes, present_bytes + image.measure_own_room())
    if min(extra_bytes, size_bytes - present_bytes) >= sizing.STEP_BYTES:
        os.setxattr(file, OWN_SIZE, b"%d" % own_bytes)
        image.enlarge(size_bytes)


def return_extra_space(volume: Volume, file: Path) -> None:
    """Shrink an enlarged file back to its regular size, once its data fits that with ease. Raises VolumeError."""
    with open_image(file) as image:
        own_bytes = max(read_own_size(file), volume.size_mb * MEGABYTE)
        size_bytes = max(own_bytes, LEAST_GROWN_MB * MEGABYTE)
        usage = image.measure()
        if size_bytes < usage.size_bytes:
            if usage.used_bytes > size_bytes * FITTING_SHARE:
                return
            image.resize(size_bytes)
        if size_bytes == own_bytes:  # else btrfs cannot become that small again
            os.removexattr(file, OWN_SIZE)
