"""Decides what gives way when a card or a volume is short of space.

The only copy of anything is never given up. Then come running apps, current copies, and history.

A node limits its attempts at snapshots that do not fit into its copy, since each fills the volume, and wears the card.
"""

from __future__ import annotations

from collections.abc import Collection
from enum import Enum, IntEnum, auto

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


LEAST_OTHER_HOLDERS = 2
"""An outdated copy is the only one unless the data in use has a current copy elsewhere: the node in use may die next."""


class Rank(IntEnum):
    """What space is used for. The higher one goes first."""

    HISTORY = auto()
    CURRENT_COPY = auto()
    RUNNING_APP = auto()
    ONLY_COPY = auto()


class Concession(Enum):
    """What becomes of data whose space is wanted."""

    NONE = auto()
    STOPS_GROWING = auto()
    """It keeps what it has. Two current copies that each relied on the other would both be deleted."""
    IS_DELETED = auto()


def decide_concession(held: Rank, wanted_for: Rank) -> Concession:
    """Return how data of the rank `held` gives way to data that needs its space."""
    if held >= wanted_for or held is Rank.RUNNING_APP:
        return Concession.NONE
    return Concession.IS_DELETED if held is Rank.HISTORY else Concession.STOPS_GROWING


def rank_copy(node: str, current_nodes: Collection[str], *, has_own_writes: bool) -> Rank:
    """Return the rank of a node's copy that no service uses.

    `current_nodes` are those of the voters' record. `has_own_writes` means that a service has used this copy, so that it may
    have changes which no other node has.
    """
    if has_own_writes or len(set(current_nodes) - {node}) < LEAST_OTHER_HOLDERS:
        return Rank.ONLY_COPY
    return Rank.CURRENT_COPY if node in current_nodes else Rank.HISTORY


def rank_set_aside(*, has_other_data: bool) -> Rank:
    """Return the rank of data from before an update, and of other set-aside data that has expired.
    `has_other_data` means that the node also has a usable copy."""
    return Rank.HISTORY if has_other_data else Rank.ONLY_COPY
