"""What every contestant does on its nodes, in this order, and what is told of it.

dry-run     on the fresh nodes: a job that cannot be shown before it is done cannot be checked either
fresh       the job
again       the job when there is nothing to do
dry-again   the same as a dry run
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from benchmarks.figures import Column, Summary


@dataclass(frozen=True, slots=True)
class Phase:
    key: str
    title: str
    dry: bool = False
    """Whether nothing may be changed."""


FRESH = Phase("fresh", "everything to do")
AGAIN = Phase("again", "nothing to do")
PHASES = (
    Phase("dry-run", "dry run, before anything is done", dry=True),
    FRESH,
    AGAIN,
    Phase("dry-again", "dry run, nothing to do", dry=True),
)

WALL = Column("wall_s", "wall", "s", Summary.MEDIAN, digits=2, compared=True)
CONTROLLER = Column("controller_s", "controller", "s", Summary.MEDIAN, digits=2)
"""Processor time of the contestant's process, and of all children that it has waited for."""
NODES = Column("nodes_s", "nodes", "s", Summary.MEDIAN, digits=2)
"""Processor time of all nodes together; only a lab knows it."""
COLUMNS = (WALL, CONTROLLER, NODES)


@dataclass(frozen=True, slots=True)
class Round:
    """A phase on so many nodes."""

    phase: Phase
    nodes: int

    @property
    def key(self) -> str:
        """What it is called in the results."""
        return f"{self.phase.key}-{self.nodes}"

    @property
    def title(self) -> str:
        return f"{self.nodes} nodes, {self.phase.title}"


def rounds(keys: Iterable[str]) -> list[Round]:
    """Those of these keys, few nodes first, in the order of the phases."""
    named = {key: key.rpartition("-") for key in keys}
    sizes = sorted({int(nodes) for _, _, nodes in named.values()})
    every = (Round(phase, nodes) for nodes in sizes for phase in PHASES)
    return [one for one in every if one.key in named]
