"""Maps the states to show to the lamps of a board: which colours light up, and which lamp shows which node.

Few lamps have every colour. Missing ones are replaced, in the same way on all boards:

    amber    red and green together
    others   all colours together; in place of red they blink fast, whatever the pattern was

On a lamp of a single colour only the pattern carries information: red, which means "look", becomes fast blinking.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import NodeState, NodeView
from picluster.lights.boards import Colour
from picluster.lights.state_colours import LIGHTS, LOST, Light, Pattern, is_lit_at, light_of

Colours = frozenset[Colour]
DARK = Colours()
AMBER_OF_TWO = Colours({Colour.RED, Colour.GREEN})

URGENCY: Sequence[Colour | None] = (None, Colour.GREEN, Colour.AMBER, Colour.RED, Colour.BLUE)
"""If several nodes share a lamp, it shows the one whose colour comes last here."""
CALM_FIRST: Sequence[Pattern] = (
    *(Pattern.OFF, Pattern.HEARTBEAT, Pattern.SLOW, Pattern.SOLID),
    *(Pattern.BLIP, Pattern.FAST, Pattern.CALL),
)
"""Among nodes of equal colour, a shared lamp shows the one whose pattern comes last here."""


@frozen_dataclass
class Glow:
    """What one lamp does: it lights these colours together, in this pattern."""

    colours: Colours
    pattern: Pattern

    def colours_at(self, now_ns: int) -> Colours:
        """Return the colours that are lit at this moment of the blink pattern."""
        return self.colours if is_lit_at(self.pattern, now_ns) else DARK


def adapt_light_to_lamp(light: Light, colours: Collection[Colour]) -> Glow:
    """Return how a lamp that has only these colours shows the light. Missing amber is mixed from red and green where
    possible. For any other missing colour, and on a lamp of one colour, all its colours are lit, and red becomes fast
    blinking."""
    if light.colour is None:
        return Glow(DARK, Pattern.OFF)
    if light.colour in colours and len(colours) > 1:
        return Glow(Colours({light.colour}), light.pattern)
    if light.colour is Colour.AMBER and set(colours) >= AMBER_OF_TWO:
        return Glow(AMBER_OF_TWO, light.pattern)
    return Glow(Colours(colours), Pattern.FAST if light.colour is Colour.RED else light.pattern)


def assign_panel_lights(nodes: Iterable[NodeView], lamp_count: int, unhealthy: Collection[str]) -> tuple[Light, ...]:
    """Return the light for each lamp of a panel, which shows one node per lamp in the order of the inventory.

    If there are more nodes than lamps, the last lamp shows the most urgent of the rest; lamps without a node stay dark.
    `unhealthy` has the names of the nodes with a bad sensor reading.
    """
    if not lamp_count:
        return ()
    lights = [_choose_panel_light(node, unhealthy=node.name in unhealthy) for node in nodes]
    single_lights = lights[: lamp_count - 1]
    remaining_lights = lights[lamp_count - 1 :]
    shown = [*single_lights, max(remaining_lights, key=_rank_urgency)] if remaining_lights else single_lights
    return (*shown, *[LIGHTS[NodeState.LEFT]] * (lamp_count - len(shown)))


def _choose_panel_light(node: NodeView, *, unhealthy: bool) -> Light:
    """Return a node's light on a panel: its usual one, but a red blip instead of darkness if the node is silent. `unhealthy`
    means that a sensor reading is bad, and turns the light of the node's state red, unless it is dark."""
    return LOST if node.state is NodeState.SILENT else light_of(node, unhealthy=unhealthy)


def _rank_urgency(light: Light) -> tuple[int, int]:
    """Return a sort key that is higher for more urgent lights, by colour and then by pattern."""
    return URGENCY.index(light.colour), CALM_FIRST.index(light.pattern)
