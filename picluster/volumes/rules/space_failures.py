"""What a node does about snapshots that do not fit into its copy. Each attempt fills the volume, and wears the card."""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_S

FAILURES_BEFORE_CLEARING = 2
"""The first attempt may only have outrun the volume's growth."""
FAILURES_BEFORE_WAITING = 4
LEAST_GAIN_BYTES = 10_000_000
LONGEST_WAIT_NS = 86_400 * NS_PER_S


@frozen_dataclass
class SpaceFailures:
    """The attempts that have failed in a row for lack of space, and the circumstances of the last one."""

    count: int = 0
    ended_ns: int = 0
    free_bytes: int = 0
    """The free space on this node before the last attempt."""
    sender_bytes: int = 0
    """The used space on the sender at the last attempt."""
    is_whole_copy: bool = False
    """Whether that attempt needed room beside the old copy. A difference builds on it."""

    @property
    def needs_room(self) -> bool:
        """Whether so many attempts have failed that data of a lower rank has to give way."""
        return self.count >= FAILURES_BEFORE_CLEARING

    def allows_attempt(self, now_ns: int, free_bytes: int, sender_bytes: int) -> bool:
        """Return whether another transfer may be tried. After several failures, space must have been freed on either side,
        or a day must have passed.

        `free_bytes` is the space that is free here now, and `sender_bytes` the space that is used on the sender. Both are
        compared with their values at the last failure.
        """
        gain_bytes = max(free_bytes - self.free_bytes, self.sender_bytes - sender_bytes)
        has_gained = gain_bytes >= max(LEAST_GAIN_BYTES, self.free_bytes // 20)
        return self.count < FAILURES_BEFORE_WAITING or has_gained or now_ns >= self.ended_ns + LONGEST_WAIT_NS
