"""How one job is run, whatever its command and inputs are."""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass


@frozen_dataclass
class JobSettings:
    jobs: str = "100%"
    """The number of pieces that run at once on each node, in the notation of GNU parallel."""
    timeout_s: float | None = None
    again: bool = False
    """Whether pieces that an earlier run has finished are repeated."""
    verbose: bool = False
    in_json: bool = False
