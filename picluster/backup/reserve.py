"""The space that backups leave free."""

from picluster.core.model.volume_space import APP_RESERVE_BYTES, CARD_RESERVE_BYTES

RESERVE_SHARE = 0.025
MOST_RESERVE_BYTES = 250_000_000
"""What stays free on a disk that has nothing but backups."""
GROWTH_SHARE = 0.05
MOST_GROWTH_BYTES = 2_000_000_000
"""On a card, this stays free beyond the point at which replicas stop growing, so that backups fail first."""
LARGEST_RESERVE_SHARE = 1 / 3


def compute_reserve(total_bytes: int, *, is_shared: bool) -> int:
    """Return what backups leave free on a file system of this size. `is_shared` means that apps or replicas may use it."""
    if not is_shared:
        return min(MOST_RESERVE_BYTES, int(total_bytes * RESERVE_SHARE))
    growth_bytes = min(MOST_GROWTH_BYTES, int(total_bytes * GROWTH_SHARE))
    return min(CARD_RESERVE_BYTES + APP_RESERVE_BYTES + growth_bytes, int(total_bytes * LARGEST_RESERVE_SHARE))
