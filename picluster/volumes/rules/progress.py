"""How much of a volume another node has received."""

from __future__ import annotations

from dataclasses import dataclass

from picluster.core.measures import NS_PER_S

STEADY_NS = 5 * NS_PER_S
"""Shorter transfers do not tell how long the rest takes."""


@dataclass(slots=True)
class Progress:
    """The progress of one transfer."""

    total_bytes: int
    """The size of the transfer, or 0 if it is not known, as for the difference to an earlier copy."""
    began_ns: int
    sent_bytes: int = 0

    @property
    def percent(self) -> float | None:
        """The percentage that was sent, or None if the total is unknown. It stays below 100 until the peer has
        confirmed."""
        return min(99.0, 100 * self.sent_bytes / self.total_bytes) if self.total_bytes else None

    def estimate_remaining_s(self, now_ns: int) -> float | None:
        """Return how long the rest takes at the rate so far, or None if that is not known."""
        took_ns = now_ns - self.began_ns
        if not self.total_bytes or not self.sent_bytes or took_ns < STEADY_NS:
            return None
        return max(0, self.total_bytes - self.sent_bytes) * took_ns / self.sent_bytes / NS_PER_S
