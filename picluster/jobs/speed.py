"""How much faster a job is than on one node alone, from the measured run times of its pieces.

One node alone would need the mean run time of its pieces, times their number, divided by the pieces that it runs at once. It
needs no time for copies. Nodes of the same model count together. Where models differ, the fastest one is the measure.
"""

from __future__ import annotations

from collections.abc import Iterable

from picluster.core.frozen import frozen_dataclass

MIN_RUN_S = 1.0


@frozen_dataclass
class Share:
    """What one node has done."""

    model: str
    slots: int
    """How many pieces it runs at once when it has nothing else to do."""
    pieces: int
    run_s: float


def estimate_speed_up(shares: Iterable[Share], elapsed_s: float) -> float | None:
    """Return how many times as fast the job was as the fastest node alone would be. `elapsed_s` is the job's wall-clock
    time; the result is None unless it is positive.

    Return None if all pieces together have run for less than `MIN_RUN_S`.
    """
    shares_by_model: dict[tuple[str, int], list[Share]] = {}
    for share in shares:
        if share.pieces:
            shares_by_model.setdefault((share.model, share.slots), []).append(share)
    piece_count = sum(share.pieces for model_shares in shares_by_model.values() for share in model_shares)
    if sum(share.run_s for model_shares in shares_by_model.values() for share in model_shares) < MIN_RUN_S or elapsed_s <= 0:
        return None
    alone_s = min(
        sum(share.run_s for share in model_shares) / sum(share.pieces for share in model_shares) * piece_count / slots
        for (_, slots), model_shares in shares_by_model.items()
    )
    return alone_s / elapsed_s
