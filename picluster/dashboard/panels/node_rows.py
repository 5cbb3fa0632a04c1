"""Each node with values derived from the snapshot: the states of its links, and its board's bad readings."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import ClusterSnapshot, NodeView
from picluster.core.texts.link_faults import PathState, judge_paths
from picluster.core.vitals import Reading, Verdict, judge, troubles
from picluster.lights.state_colours import Light, light_of


@frozen_dataclass
class NodeRow:
    """A node, with the states of its links and its bad sensor readings."""

    node: NodeView
    ways: tuple[PathState, ...]
    """The states of its links from each node, in the snapshot's order."""
    troubles: Sequence[Reading]
    """Readings of its board that are a warning or bad, the bad ones first."""

    @property
    def light(self) -> Light:
        """The pattern that the LEDs of the node's board show."""
        return light_of(self.node, unwell=bool(self.troubles) and self.troubles[0].verdict is Verdict.BAD)

    def verdict_on(self, name: str) -> Verdict:
        """Return whether the node's sensor reading of this name is good, a warning or bad. A missing one counts as good."""
        return next((reading.verdict for reading in self.troubles if reading.name == name), Verdict.GOOD)


@lru_cache(maxsize=4)
def build_node_rows(snapshot: ClusterSnapshot) -> tuple[NodeRow, ...]:
    """The rows are in the snapshot's order. They are cached, since several panels need them, each for its height first."""
    return tuple(
        NodeRow(node, ways, troubles(judge(node.vitals, snapshot.slack_ms)))
        for node, ways in zip(snapshot.nodes, judge_paths(snapshot), strict=True)
    )
