"""Keeps data that was set aside from taking the space of an app whose volume has a written size.

That data may exist nowhere else, so it is not deleted. Instead the file is larger for as long as the data is there.
"""

from __future__ import annotations

import os
from pathlib import Path

from picluster.core.model.containers import Volume
from picluster.core.model.volume_space import LEAST_GROWN_MB
from picluster.core.units import MEGABYTE
from picluster.volumes.space import sizing
from picluster.volumes.space.system.file_sizes import measure_files
from picluster.volumes.space.system.image import measure_room, open_image
from picluster.volumes.system.kept_data import BEFORE_UPDATE
from picluster.volumes.system.reserved_files import OWN_SIZE, read_own_size


def list_set_aside(top: Path, *, is_receiving: bool) -> list[Path]:
    """On a node that receives copies, `live` is about to be set aside. Data from before an update is deleted when space is
    short, and so is left out. Raises OSError."""
    folders = [folder for folder in top.glob("kept/*") if not folder.name.startswith(BEFORE_UPDATE)]
    return [*folders, top / "live"] if is_receiving and (top / "live").exists() else folders


def add_extra_space(volume: Volume, file: Path, folders: list[Path]) -> None:
    """Enlarge the file by what these folders hold, as far as the card has room. Raises VolumeError or OSError."""
    live = file.with_suffix("") / "live"
    held_bytes = sum(map(measure_files, folders))
    app_bytes = 0 if live in folders else measure_files(live)
    with open_image(file) as image:
        usage = image.measure()
        own_bytes = max(read_own_size(file) or file.stat().st_size, volume.size_mb * MEGABYTE)
        extra_bytes = min(held_bytes, usage.used_bytes - app_bytes)  # blocks that the app's files share cost nothing
        wanted = max(own_bytes + extra_bytes, LEAST_GROWN_MB * MEGABYTE)
        size_bytes = min(wanted, usage.size_bytes + measure_room(file))
        if min(extra_bytes, size_bytes - usage.size_bytes) >= sizing.STEP_BYTES:
            os.setxattr(file, OWN_SIZE, b"%d" % own_bytes)
            image.enlarge(size_bytes)


def return_extra_space(volume: Volume, file: Path) -> None:
    """Shrink the file to its own size, once its data fits that with ease. Raises VolumeError."""
    with open_image(file) as image:
        own_bytes = max(read_own_size(file), volume.size_mb * MEGABYTE)
        size_bytes = max(own_bytes, LEAST_GROWN_MB * MEGABYTE)
        usage = image.measure()
        if size_bytes < usage.size_bytes:
            if usage.used_bytes > size_bytes * 0.9:
                return
            image.resize(size_bytes)
        if size_bytes == own_bytes:  # else btrfs cannot become that small again
            os.removexattr(file, OWN_SIZE)
