"""What agents of earlier releases understand. They take anything newer for a damaged datagram, so it is not sent to them."""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache

FIRST_RELEASE = "0.1.0"


@dataclass(frozen=True, slots=True)
class WireSupport:
    services: bool
    """It knows reports on services, and the sensor readings that came with them."""
    data_reports: bool
    """It knows reports on data, the message `connected`, and the latest sensor readings."""
    fragments: bool
    grant_history: bool


@lru_cache(maxsize=16)
def find_wire_support(version: str) -> WireSupport:
    """Read the version in a heartbeat. One that is not a known release counts as later than all of them."""

    def is_at_least(minor: int) -> bool:
        return not any(version.startswith(f"0.{earlier}.") for earlier in range(1, minor))

    return WireSupport(
        services=is_at_least(2), data_reports=is_at_least(3), fragments=is_at_least(4), grant_history=is_at_least(6)
    )
