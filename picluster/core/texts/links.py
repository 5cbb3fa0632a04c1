"""Which node receives from which: the state of each path between two nodes, and its faults as sentences.

A way leads from a sender (`speaker`) to a receiver (`listener`). Usually both directions of a cable fail together. If only
one does, the two nodes report different states of each other; so that case has a state of its own, `ONE_WAY`.
"""

from __future__ import annotations

import enum
from functools import lru_cache

from picluster.core.model.snapshot import ClusterSnapshot, NodeState

LOSSY_PERCENT = 5
"""From this loss on, a way counts as lossy."""
AWAY = (NodeState.SILENT, NodeState.LEFT, NodeState.STARTING)
"""States in which no datagrams are expected from a node."""


class Way(enum.Enum):
    """The state of the path from a speaker to a listener."""

    ITSELF = "itself"
    GOOD = "good"
    LOSSY = "lossy"
    ONE_WAY = "one-way"
    """The speaker receives from the listener, but not the other way round."""
    BROKEN = "broken"
    """Neither receives from the other, though both run."""
    AWAY = "away"
    """The speaker does not run, as far as the snapshot shows."""
    UNKNOWN = "unknown"
    """The listener does not report what it receives."""


@lru_cache(maxsize=4)
def ways(snapshot: ClusterSnapshot) -> tuple[tuple[Way, ...], ...]:
    """By listener, then by speaker, both in the snapshot's order. Cached, since several parts of a screen use it."""
    nodes = snapshot.nodes
    count = len(nodes)
    hears = [node.hears if len(node.hears) == count else () for node in nodes]
    away = [node.state in AWAY for node in nodes]

    def way(listener: int, speaker: int) -> Way:
        if listener == speaker:
            return Way.ITSELF
        if not hears[listener]:
            return Way.UNKNOWN
        loss = hears[listener][speaker]
        if loss is not None:
            return Way.GOOD if loss < LOSSY_PERCENT else Way.LOSSY
        if away[speaker]:
            return Way.AWAY
        return Way.ONE_WAY if hears[speaker] and hears[speaker][listener] is not None else Way.BROKEN

    return tuple(tuple(way(listener, speaker) for speaker in range(count)) for listener in range(count))


def faults(snapshot: ClusterSnapshot) -> tuple[str, ...]:
    """One sentence for each fault between nodes that run, one-way faults first."""
    judged = ways(snapshot)
    names = [node.name for node in snapshot.nodes]
    one_way = [
        f"{names[speaker]} does not reach {names[listener]}, though {names[listener]} reaches {names[speaker]}"
        for listener, row in enumerate(judged)
        for speaker, way in enumerate(row)
        if way is Way.ONE_WAY
    ]
    broken = [
        f"{names[listener]} and {names[speaker]} do not reach each other"
        for listener, row in enumerate(judged)
        for speaker, way in enumerate(row[:listener])
        if way is Way.BROKEN
    ]
    return (*one_way, *broken)
