"""Every core is busy, memory is claimed and given back, and a disk is written to, all at ordinary priority. Nobody asks for
a move, so every move is one too many.

All virtual Pis share the cores of this machine, and so each of them is loaded as much as the others; the service and the
clients are, too.
"""

from __future__ import annotations

from benchmarks.burners import burning
from benchmarks.effort import Effort
from benchmarks.figures import Figures
from benchmarks.scenarios.unasked import Unasked
from benchmarks.stage import Stage


def play(stage: Stage, effort: Effort) -> Figures:
    unasked = Unasked(stage)
    with burning(stage.machines.directory / "burners.log"):
        unasked.look(effort.load_s)
    unasked.look(effort.after_s)
    return unasked.figures()
