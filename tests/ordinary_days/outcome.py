"""What was seen from the beginning of one event to that of the next."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass
class Seen:
    """Of one container."""

    starts: int = 0
    stored: int = 0
    failed: int = 0
    """Writes for which the program got an error."""
    lost: int = 0
    """Writes that were synced, and are no longer there."""
    lost_age_s: float = 0
    """How long before the event the oldest of them was synced."""
    overlaps: int = 0
    """Writes of one run after another run had begun."""
    broken: int = 0
    """Writes of its client that ended with a closed connection."""
    waited_s: float = 0
    """The longest wait of its client for one write."""


@dataclass
class Outcome:
    containers: dict[str, Seen]
    complaints: list[str] = field(default_factory=list)
    """Commands that failed, and what was still wrong afterwards."""
    hit: list[str] = field(default_factory=list)
    """The containers that ran on the Pi which the event names."""
