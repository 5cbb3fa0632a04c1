"""One request to a floating address, and when its answer came. Outages are computed from these."""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass


@frozen_dataclass
class Probe:
    """When a request was sent and answered, in nanoseconds of one clock."""

    sent_ns: int
    answered_ns: int | None
    """None where no answer has come in time, or none yet."""
