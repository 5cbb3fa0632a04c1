"""What picluster is to reach beside the peers that provision: ten nodes, the same twenty steps, the same run."""

from __future__ import annotations

from collections.abc import Iterator

from benchmarks.provisioning.contestants import contestant
from benchmarks.provisioning.phases import FRESH, PHASES, WALL, Round
from benchmarks.verdicts import Goal

NODES = 10


def _goals() -> Iterator[Goal]:
    """In the order in which they are told."""
    ours = contestant("picluster")
    for phase in PHASES:
        if phase is FRESH:
            yield Goal(ours, Round(phase, NODES), WALL, 1.3, contestant("paramiko"))
            continue
        yield Goal(ours, Round(phase, NODES), WALL, 2.0)
        yield Goal(ours, Round(phase, NODES), WALL, 0.2, contestant("pyinfra"))
        yield Goal(ours, Round(phase, NODES), WALL, 0.03, contestant("ansible"))


GOALS = tuple(_goals())
