"""When a copy is checked for damage, and what a node does about a damaged one.

A damaged copy is nearly whole, and may be the last one. So it is given up only for one that was read through just now:

    this copy     another one                  then
    waits         could be used                this node is no successor
    waits         is in use, and sound         this copy is dropped, and sent anew
    is in use     could be used, and sound     the address moves there; then this copy waits
    either        is silent, old or damaged    this copy serves, and the owner is told
"""

from __future__ import annotations

from collections.abc import Collection

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import DAY_S
from picluster.errors import VolumeError

CHECK_S = 7 * DAY_S
WARNING_S = 30 * DAY_S
"""How long the status names a card that has returned damaged data."""
BLOCK_BYTES = 4 << 20
"""Mirrors are compared in blocks of this size."""


class UnknownTurnError(VolumeError):
    """The note of the turn in which a service last used the data cannot be read. That data may be the newest, or not."""


@frozen_dataclass
class CheckRecord:
    """The outcome of a copy's last check, with wall-clock times. A clock that was set back makes a check due, and ends no
    warning."""

    checked_s: int = 0
    damaged_s: int = 0
    """When damage was last found; 0: never."""
    damaged: tuple[str, ...] = ()
    """The first files that cannot be read now."""

    def is_due(self, wall_s: float) -> bool:
        """Return whether the weekly check is due at this time.

        `wall_s` is the present time, in seconds since 1970. A last check that lies a week in the future also makes it due.
        """
        return abs(wall_s - self.checked_s) >= CHECK_S

    def is_worn(self, wall_s: float) -> bool:
        """Return whether the copy is damaged, or was within the last 30 days.

        `wall_s` is the present time, in seconds since 1970.
        """
        return bool(self.damaged) or (self.damaged_s > 0 and wall_s < self.damaged_s + WARNING_S)


@frozen_dataclass
class CopyHealth:
    """What a node tells of its copy."""

    usable: bool = False
    """Whether it is current, on storage that works."""
    in_use: bool = False
    sound: bool = False
    """Whether it was read through a short time ago, without damage."""
    worn: bool = False
    """Whether its card has returned damaged data lately."""


def should_give_way(others: Collection[CopyHealth], *, in_use: bool) -> bool:
    """Return whether a node with a damaged copy leaves the service to another node, given the health of the other copies.

    `in_use` means that the damaged copy is open here. Another copy must then be usable and sound; otherwise a usable one is
    enough.
    """
    return any(other.usable and (other.sound or not in_use) for other in others)


def should_drop_copy(others: Collection[CopyHealth], *, in_use: bool) -> bool:
    """Return whether a damaged copy is dropped: only if it is unused, and a sound one is in use elsewhere.

    `in_use` means that the damaged copy is open here, which always gives False.
    """
    return not in_use and any(other.usable and other.in_use and other.sound for other in others)


def count_data_blocks(file_bytes: int) -> int:
    """Return how many blocks of a mirror's file have only data, and so can be compared.

    DRBD's metadata follows, which differs between the nodes: 36 KiB, and a bit for each 4 KiB (drbd_md_set_sector_offsets in
    the kernel).
    """
    return max(0, file_bytes - file_bytes // 32_768 - 65_536) // BLOCK_BYTES
