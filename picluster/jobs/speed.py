"""How much faster a job is than on one node alone, from the measured run times of its pieces.

One node alone would need the mean run time of its pieces, times their number, divided by the pieces that it runs at once. It
needs no time for copies. Nodes of the same model count together. Where models differ, the fastest one is the measure.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

ENOUGH_S = 1.0


@dataclass(frozen=True, slots=True)
class Share:
    """What one node has done."""

    model: str
    slots: int
    """How many pieces it runs at once when it has nothing else to do."""
    pieces: int
    run_s: float


def speed_up(shares: Iterable[Share], elapsed_s: float) -> float | None:
    """None if all pieces together have run for less than `ENOUGH_S`."""
    kinds: dict[tuple[str, int], list[Share]] = {}
    for share in shares:
        if share.pieces:
            kinds.setdefault((share.model, share.slots), []).append(share)
    total = sum(share.pieces for kind in kinds.values() for share in kind)
    if sum(share.run_s for kind in kinds.values() for share in kind) < ENOUGH_S or elapsed_s <= 0:
        return None
    alone_s = min(
        sum(share.run_s for share in kind) / sum(share.pieces for share in kind) * total / slots
        for (_, slots), kind in kinds.items()
    )
    return alone_s / elapsed_s
