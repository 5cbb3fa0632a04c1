"""What agents of earlier releases understand. They take anything newer for a damaged datagram, so it is not sent to them."""

from __future__ import annotations

from functools import lru_cache

from picluster.core.frozen import frozen_dataclass

FIRST_RELEASE = "0.1.0"


@frozen_dataclass
class WireSupport:
    """The kinds of messages that an agent of some release understands."""

    services: bool
    """Whether the agent knows reports on services, and the sensor readings that came with them."""
    data_reports: bool
    """Whether the agent knows reports on data, the message `connected`, and the latest sensor readings."""
    fragments: bool
    grant_history: bool
    fallbacks: bool
    """Whether the agent answers probes, and knows that the note of a node on Wi-Fi is no fault."""
    bundles: bool
    stop_owners: bool
    """Whether the agent takes orders that a command owns (`picluster.core.stop_owners`)."""


@lru_cache(maxsize=16)
def find_wire_support(version: str) -> WireSupport:
    """Return which messages an agent of this version understands. A version that is not a known release counts as later than
    all of them."""

    def is_at_least(minor: int) -> bool:
        """Return whether the version is not one of the releases before 0.`minor`."""
        return not any(version.startswith(f"0.{earlier}.") for earlier in range(1, minor))

    return WireSupport(
        services=is_at_least(2),
        data_reports=is_at_least(3),
        fragments=is_at_least(4),
        grant_history=is_at_least(6),
        fallbacks=is_at_least(8),
        bundles=is_at_least(8),
        stop_owners=is_at_least(10),
    )
