"""The space that copied and mirrored volumes reserve on a node's card from the start."""

from __future__ import annotations

from collections.abc import Mapping

from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.provision.facts import Facts

COPIES = "/var/lib/picluster-volumes"
"""The directory with the files of the copied volumes."""
SPARE_RATIO = 0.05
MOST_SPARE_BYTES = 500 * MEGABYTE


def list_volumes_on_card(inventory: Inventory, node: str) -> tuple[Volume, ...]:
    used_volumes = dict.fromkeys(volume for service in inventory.services for volume in service.volumes)
    return tuple(volume for volume in used_volumes if volume.is_copied and node in volume.nodes and not volume.disk_on(node))


def list_image_paths(inventory: Inventory, node: str) -> tuple[str, ...]:
    """Return the paths of the volume files on a node's card, whose sizes `compute_unreserved_bytes` needs."""
    return tuple(path for volume in list_volumes_on_card(inventory, node) for path in _build_image_paths(volume))


def compute_unreserved_bytes(inventory: Inventory, node: str, facts: Facts) -> dict[str, int]:
    """Return how much of the node's card each new or enlarged volume has yet to reserve, by volume name."""
    bytes_by_volume = {
        volume.name: volume.reserved_mb * MEGABYTE - max(facts.sizes.get(path, 0) for path in _build_image_paths(volume))
        for volume in list_volumes_on_card(inventory, node)
    }
    return {
        name: amount for name, amount in bytes_by_volume.items() if amount >= MEGABYTE
    }  # files are rounded down to blocks


def spare_bytes(facts: Facts) -> int:
    """Return how much of the card volumes must leave free, for the voter's record, the journal, and system updates."""
    return min(MOST_SPARE_BYTES, int((facts.free_bytes + facts.used_bytes) * SPARE_RATIO))


def describe_volume_sizes(sizes: Mapping[str, int]) -> str:
    """Return the total with its parts, such as `12.0 GB (home 4.0 GB, files 8.0 GB)` or `4.0 GB (home)`.

    `sizes` has the bytes by volume name. More than five volumes are only counted.
    """
    breakdown = ", ".join(f"{name} {format_size(amount)}" if len(sizes) > 1 else name for name, amount in sizes.items())
    return f"{format_size(sum(sizes.values()))} ({breakdown if len(sizes) <= 5 else f'{len(sizes)} volumes'})"


def _build_image_paths(volume: Volume) -> tuple[str, str]:
    """Return the path of the volume's file, and the temporary path that the file has while it is made."""
    return f"{COPIES}/{volume.name}.{'drbd' if volume.mirrored else 'btrfs'}", f"{COPIES}/{volume.name}.new"
