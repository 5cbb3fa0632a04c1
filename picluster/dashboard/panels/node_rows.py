"""Each node with values derived from the snapshot: the states of its links, and its board's bad readings."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache

from picluster.core.conditions.link_faults import PathState, judge_paths
from picluster.core.console.canvas import Frame, Piece
from picluster.core.console.palette import PLAIN
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import ClusterSnapshot, NodeView
from picluster.core.vitals import Rating, Reading, judge, troubles
from picluster.lights.lamp_glyphs import draw_state_lamp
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
        return light_of(self.node, unhealthy=bool(self.troubles) and self.troubles[0].verdict is Rating.BAD)

    def draw_leds(self, frame: Frame, width: int = 0) -> list[Piece]:
        """Return the LEDs of the node's board, or the glyph of its state if they are not known, and spaces up to `width`."""
        leds = frame.leds.get(self.node.name) or [draw_state_lamp(self.node.state, self.light, frame)]
        return [*leds, (" " * (1 + max(0, width - len(leds))), PLAIN)]

    def verdict_on(self, name: str) -> Rating:
        """Return whether the node's sensor reading of this name is good, a warning or bad. A missing one counts as good."""
        return next((reading.verdict for reading in self.troubles if reading.name == name), Rating.GOOD)


def measure_leds_width(frame: Frame) -> int:
    """Return the width of a column with the LEDs of all nodes, without the space after it."""
    return max(1, max(map(len, frame.leds.values()), default=0))


@lru_cache(maxsize=4)
def build_node_rows(snapshot: ClusterSnapshot) -> tuple[NodeRow, ...]:
    """The rows are in the snapshot's order. They are cached, since several panels need them, each for its height first."""
    return tuple(
        NodeRow(node, ways, troubles(judge(node.vitals, snapshot.slack_ms)))
        for node, ways in zip(snapshot.nodes, judge_paths(snapshot), strict=True)
    )
