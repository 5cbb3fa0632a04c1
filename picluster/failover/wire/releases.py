"""What an agent of the previous release, 0.9.0, does not understand. Only neighbouring releases share a cluster."""

from __future__ import annotations

import re
from functools import lru_cache

from picluster.core.frozen import frozen_dataclass


@frozen_dataclass
class WireSupport:
    heartbeat_reasons: bool
    """Whether the agent reads the reasons in a heartbeat. Otherwise it takes that for a damaged datagram."""
    holds_apart: bool
    """Whether it reads a heartbeat whose addresses come in a report."""
    stop_owners: bool
    """Whether the agent takes orders that a command owns (`picluster.core.stop_owners`)."""


@lru_cache(maxsize=16)
def find_wire_support(version: str) -> WireSupport:
    """Return what an agent of this version understands. A version that is no release counts as later than all of them."""
    is_current = not re.match(r"0\.[1-9]\.", version)
    return WireSupport(heartbeat_reasons=is_current, holds_apart=is_current, stop_owners=is_current)
