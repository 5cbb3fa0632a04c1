"""What a node knows of its peers from their heartbeats."""

from __future__ import annotations

import enum

from picluster.core.frozen import frozen_dataclass


class Prospect(enum.IntEnum):
    """How an address's services would do on a node. The lowest value is the best."""

    ABLE = enum.auto()
    DOUBTED = enum.auto()
    """The node has a warning, such as a damaged card or a failed rehearsal."""
    FAILED = enum.auto()
    """They have failed there, or do not run yet. Another attempt may succeed."""
    UNABLE = enum.auto()
    """The node lacks something that they need."""


@frozen_dataclass
class PeerView:
    """One peer, as this node sees it. It only affects the order among candidates; safety does not depend on it."""

    fit: bool
    """Whether it reports that it could hold an address; False once it has announced its stop."""
    standby: bool
    holds: frozenset[str]
    """The addresses that its last heartbeat claimed to hold."""
    well_since_ns: int
    """The time since which the peer's heartbeats have arrived without a gap, fit and not on standby."""
    unable: frozenset[str] = frozenset()
    """Addresses that other nodes should take instead: it cannot hold them, or their services would not run well there."""
    lossy: bool = False
    """Whether its own link loses packets."""
    has_reported: bool = True
    """Whether it has told the state of its services. Until then `unable` is incomplete."""
    failed: frozenset[str] = frozenset()
    """Those of `unable` for which it lacks nothing."""
    doubted: frozenset[str] = frozenset()
    """Other addresses, whose services may fail there."""

    def get_prospect(self, address: str) -> Prospect:
        if address in self.unable:
            return Prospect.FAILED if address in self.failed else Prospect.UNABLE
        return Prospect.DOUBTED if address in self.doubted else Prospect.ABLE
