"""How long and how often: a full run, and a quick one that shows the same with fewer samples."""

from __future__ import annotations

from dataclasses import dataclass, replace


@dataclass(frozen=True, slots=True)
class Effort:
    cuts: int
    stops: int
    partition_s: float
    healed_s: float
    """How long it is watched after a partition has healed."""
    frozen_s: float
    loss_s: float
    load_s: float
    calm_s: float
    flaps: int
    rest_s: float
    after_s: float
    """How long it is watched after a fault has ended."""
    slow_cuts: int
    """Power cuts of a system whose outages last for seconds."""
    slow_stops: int
    board_cuts: int
    """Power cuts of small boards, which take ten seconds to start an agent."""

    def of_a_slow_one(self) -> Effort:
        return replace(self, cuts=self.slow_cuts, stops=self.slow_stops)

    def of_small_boards(self) -> Effort:
        return replace(self, cuts=self.board_cuts)


FULL = Effort(
    cuts=31,
    stops=6,
    partition_s=10.0,
    healed_s=5.0,
    frozen_s=5.0,
    loss_s=10.0,
    load_s=20.0,
    calm_s=60.0,
    flaps=6,
    rest_s=10.0,
    after_s=2.0,
    slow_cuts=3,
    slow_stops=2,
    board_cuts=11,
)
QUICK = Effort(
    cuts=11,
    stops=2,
    partition_s=3.0,
    healed_s=2.5,
    frozen_s=2.0,
    loss_s=3.0,
    load_s=5.0,
    calm_s=20.0,
    flaps=3,
    rest_s=5.0,
    after_s=1.0,
    slow_cuts=2,
    slow_stops=1,
    board_cuts=3,
)
