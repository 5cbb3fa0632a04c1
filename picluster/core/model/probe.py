"""One request to a floating address, and when its answer came. Outages are computed from these."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Probe:
    """Both times are nanoseconds of one clock."""

    sent_ns: int
    answered_ns: int | None
    """None where no answer has come in time, or none yet."""
