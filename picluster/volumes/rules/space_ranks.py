"""Decides what gives way when a card or a volume is short of space.

The only copy of anything is never given up. Then come running apps, current copies, and history.
"""

from __future__ import annotations

from collections.abc import Collection
from enum import Enum, IntEnum, auto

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
