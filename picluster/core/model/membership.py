"""What a node knows of its peers from their heartbeats."""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass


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
