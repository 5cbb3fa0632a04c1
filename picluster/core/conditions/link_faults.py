"""Which node receives from which: the state of each path between two nodes, and its faults as sentences.

A path leads from a sender (`speaker`) to a receiver (`listener`). Usually both directions of a cable fail together. If only
one does, the two nodes report different states of each other; so that case has a state of its own, `ONE_WAY`.
"""

from __future__ import annotations

import enum
from functools import lru_cache

from picluster.core.model.snapshot import ClusterSnapshot, NodeState

LOSSY_PERCENT = 5
"""The packet loss from which a path counts as lossy."""
NOT_SENDING_STATES = (NodeState.SILENT, NodeState.LEFT, NodeState.STARTING)
"""States in which no datagrams are expected from a node."""


class PathState(enum.Enum):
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
def judge_paths(snapshot: ClusterSnapshot) -> tuple[tuple[PathState, ...], ...]:
    """Return the state of the network path between each two nodes, by listener and then by speaker, in the snapshot's order.
    It is cached, since several parts of a screen use it."""
    nodes = snapshot.nodes
    count = len(nodes)
    losses = [node.hears if len(node.hears) == count else () for node in nodes]
    is_away = [node.state in NOT_SENDING_STATES for node in nodes]

    def judge_path(listener: int, speaker: int) -> PathState:
        """Return the state of the path from the speaker to the listener, which are indexes of nodes."""
        if listener == speaker:
            return PathState.ITSELF
        if not losses[listener]:
            return PathState.UNKNOWN
        loss = losses[listener][speaker]
        if loss is not None:
            return PathState.GOOD if loss < LOSSY_PERCENT else PathState.LOSSY
        if is_away[speaker]:
            return PathState.AWAY
        return PathState.ONE_WAY if losses[speaker] and losses[speaker][listener] is not None else PathState.BROKEN

    return tuple(tuple(judge_path(listener, speaker) for speaker in range(count)) for listener in range(count))


def describe_link_faults(snapshot: ClusterSnapshot) -> tuple[str, ...]:
    """Return a sentence for each pair of running nodes that do not reach each other, one-way faults first."""
    path_states = judge_paths(snapshot)
    names = [node.name for node in snapshot.nodes]
    one_way_faults = [
        f"{names[speaker]} cannot reach {names[listener]}, though {names[listener]} reaches {names[speaker]}"
        for listener, row in enumerate(path_states)
        for speaker, state in enumerate(row)
        if state is PathState.ONE_WAY
    ]
    two_way_faults = [
        f"{names[listener]} and {names[speaker]} cannot reach each other"
        for listener, row in enumerate(path_states)
        for speaker, state in enumerate(row[:listener])
        if state is PathState.BROKEN
    ]
    return (*one_way_faults, *two_way_faults)
