"""The space that the volumes of `picluster services add` begin with."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from pathlib import Path

from picluster.apps.mounts.disks import ASSUMED_ROOM_BYTES, LARGE_BYTES
from picluster.apps.recipes.commands.keep_choice import measure_free_bytes
from picluster.apps.recipes.question import list_member_names
from picluster.core.measures import MEGABYTE
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.core.placement import LEAST_COPIES, count_wanted_copies
from picluster.inventory.survival import required_free_space_mb
from picluster.volumes.install import volume_space
from picluster.volumes.inventory import parse_size_mb

LEAST_MIRROR_GB = 4
MIRROR_SIZE_FACTOR = 3
"""A mirror gets so many times its data: for the data from before an update, and for growth."""
SPARE_BYTES = 4_000 * MEGABYTE
"""What a further copy must leave free, for images and snapshots."""


def measure_room_for_copies(inventory: Inventory, path: Path) -> dict[str, int]:
    """Return the free bytes of the nodes that may get a third copy of new data. None is asked if two copies are enough.

    A node that does not answer is left out, unless none does, as before the first `up`.
    """
    if count_wanted_copies(inventory) <= LEAST_COPIES:
        return {}
    return measure_free_bytes(inventory, path) or dict.fromkeys(list_member_names(inventory), ASSUMED_ROOM_BYTES)


def list_roomy_nodes(room_bytes: Mapping[str, int], data_bytes: int = 0, size: str = "") -> list[str]:
    """Return the nodes with room for a volume that has this data, and the owner's `size` if there is one."""
    needed_bytes = max(data_bytes, parse_size_mb(size) * MEGABYTE) + SPARE_BYTES
    return [node for node, free_bytes in room_bytes.items() if free_bytes >= needed_bytes]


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
