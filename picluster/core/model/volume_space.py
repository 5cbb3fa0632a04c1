"""How full a volume is."""

from __future__ import annotations

from enum import Enum

from picluster.core.frozen import frozen_dataclass

LEAST_GROWN_MB = 269
"""btrfs refuses to resize a file system to less than 256 MiB."""
WARN_PERCENT = 80
AMPLE_PERCENT = 75
FULL_BYTES = 5_000_000, 100_000_000
"""A volume is full if less than one percent is free, but within these limits."""
CARD_RESERVE_BYTES = 1_000_000_000
"""Volumes that grow leave so much of a card to the system."""
APP_RESERVE_BYTES = 1_000_000_000
"""Copies that no service uses leave so much more of a card to the apps that run there."""


class SpaceLimit(Enum):
    """What keeps a volume from holding more."""

    SIZE = "size"
    MIRROR = "mirror"
    CARD = "card"
    DISK = "disk"


@frozen_dataclass
class Space:
    """The used and free space of a file system, as `df` reports it."""

    used_bytes: int
    free_bytes: int

    @property
    def percent(self) -> int:
        """The used share of the space."""
        return 100 * self.used_bytes // max(1, self.used_bytes + self.free_bytes)

    @property
    def is_full(self) -> bool:
        """Whether less than one percent is free. That threshold is kept within `FULL_BYTES`."""
        min_bytes, max_bytes = FULL_BYTES
        return self.free_bytes < min(max((self.used_bytes + self.free_bytes) // 100, min_bytes), max_bytes)

    @property
    def is_low(self) -> bool:
        """Whether the volume is full, or so nearly full that the owner is warned."""
        return self.is_full or self.percent >= WARN_PERCENT

    @property
    def is_ample(self) -> bool:
        """Whether so much space is free that an earlier warning of low space is over, and a new one would be news."""
        return self.percent < AMPLE_PERCENT
