"""The space that the volumes of `picluster services add` begin with."""

from __future__ import annotations

import math
from collections.abc import Iterable

from picluster.apps.mounts.disks import LARGE_BYTES
from picluster.core.measures import MEGABYTE
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.inventory.survival import required_free_space_mb
from picluster.volumes.install import volume_space

LEAST_MIRROR_GB = 4
MIRROR_SIZE_FACTOR = 3
"""A mirror gets so many times its data: for the data from before an update, and for growth."""


def propose_mirror_size(data_bytes: int, images: Iterable[str]) -> str:
    """Return a size such as "4 GB" for a mirrored volume with this much data.

    Only a mirror needs a size, since it cannot grow. It is a multiple of `data_bytes` plus the free space that the container
    `images` need, and at least `LEAST_MIRROR_GB`.
    """
    needed_mb = MIRROR_SIZE_FACTOR * data_bytes / MEGABYTE + required_free_space_mb(images)
    return f"{max(LEAST_MIRROR_GB, math.ceil(needed_mb / 1_000))} GB"


def warn_of_much_data(data_bytes: int) -> list[str]:
    """Return a warning line if this much data may not fit on a Pi's card, or else an empty list."""
    if data_bytes < LARGE_BYTES:
        return []
    fix = "If it does not, add the large folders to `shares`, or give them a disk: picluster docs compose"
    return [f"! Its {format_size(data_bytes)} of data must fit on each of its Pis. {fix}"]


def compute_reserved_bytes(inventory: Inventory, node: str) -> dict[str, int]:
    """Return the bytes that each volume reserves on the node's card, by the volume's name."""
    return {volume.name: volume.reserved_mb * MEGABYTE for volume in volume_space.list_volumes_on_card(inventory, node)}
