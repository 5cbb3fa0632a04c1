"""The folder in which the node in charge stores new images until the other nodes have them."""

from __future__ import annotations

import shutil
from pathlib import Path

from picluster.nightly.places import CACHE


def measure_room_for_downloads() -> int:
    """In bytes."""
    return shutil.disk_usage(Path(CACHE).parent).free


def delete_downloads() -> None:
    shutil.rmtree(CACHE, ignore_errors=True)
