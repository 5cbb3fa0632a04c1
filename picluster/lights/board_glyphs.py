"""A board's LEDs on the screen, computed by the same functions as on the board."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rich.style import Style

from picluster.core.console.canvas import Frame, Piece
from picluster.core.console.glyphs import Glyphs
from picluster.core.console.palette import PLAIN, QUIET
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import NodeState, NodeView
from picluster.core.vitals import is_unhealthy
from picluster.lights.boards import LEDS_PART, ONBOARD, Colour, Wiring
from picluster.lights.colour_fallback import AMBER_OF_TWO, Colours, Glow, adapt_light_to_lamp, assign_panel_lights
from picluster.lights.lamp_glyphs import LAMPS, get_lit_style
from picluster.lights.state_colours import LIGHTS, Light, light_of

MOST_LEDS_IN_A_ROW = 10


@frozen_dataclass
class LampLayout:
    """The lamps of a board, from left to right."""

    lamps: Sequence[Colours]
    mixed: bool = False
    """Whether a lamp is one light of any colour, instead of one LED for each colour."""

    @classmethod
    def from_wiring(cls, wiring: Wiring) -> LampLayout:
        if wiring.strip:
            return cls([Colours(Colour)] * wiring.strip.pixels, mixed=True)
        if wiring.board == ONBOARD:
            return cls([AMBER_OF_TWO])
        return cls([Colours(lamp) for lamp in wiring.lamps], mixed=wiring.board == "rgb")

    def draw_rows(self, lit: Sequence[Colours], frame: Frame) -> Iterator[list[Piece]]:
        """Yield rows of LED glyphs with the colours in `lit` switched on. The LEDs of one lamp stand below each other."""
        if self.mixed:
            yield [_draw_led(frame, _mix_colours(colours) if colours else None) for colours in lit]
            return
        for colour in Colour:
            if any(colour in lamp for lamp in self.lamps):
                pairs = zip(self.lamps, lit, strict=True)
                yield [
                    _draw_led(frame, colour, colour in lit_colours) if colour in lamp else (" ", PLAIN)
                    for lamp, lit_colours in pairs
                ]


def have_leds_failed(node: NodeView) -> bool:
    return any(failure.part == LEDS_PART for failure in node.failed_parts)


def compute_glows(node: NodeView, wiring: Wiring, nodes: Sequence[NodeView]) -> list[Glow]:
    """Return what each lamp of the node's board does. `nodes` are those of the cluster, which a panel shows."""
    lamps = LampLayout.from_wiring(wiring).lamps
    # An observer may have received nothing from it yet: then the node may be without power.
    is_dark = (node.state is NodeState.STARTING and node.heard_s is None) or have_leds_failed(node)
    own_light = LIGHTS[NodeState.SILENT] if is_dark else light_of(node, unhealthy=is_unhealthy(node.vitals))
    lights: Sequence[Light] = [own_light] * len(lamps)
    if wiring.panel and own_light.colour is not None:
        lights = assign_panel_lights(nodes, len(lamps), [other.name for other in nodes if is_unhealthy(other.vitals)])
    return [adapt_light_to_lamp(light, colours) for light, colours in zip(lights, lamps, strict=True)]


def draw_led_row(node: NodeView, wiring: Wiring, nodes: Sequence[NodeView], glyphs: Glyphs) -> list[Piece]:
    """Return a cell for each LED of the node's board, which `apply_blinking` lets blink. A long strip gets none."""
    layout = LampLayout.from_wiring(wiring)
    dark, bright = glyphs.led
    leds: list[Piece] = []
    for lamp, glow in zip(layout.lamps, compute_glows(node, wiring, nodes), strict=True):
        if layout.mixed:
            colours = [_mix_colours(glow.colours) if glow.colours else None]
        else:
            colours = [colour if colour in glow.colours else None for colour in Colour if colour in lamp]
        leds += [(bright, get_lit_style(colour, glow.pattern)) if colour else (dark, QUIET) for colour in colours]
    return leds if len(leds) <= MOST_LEDS_IN_A_ROW else []


def _mix_colours(colours: Colours) -> Colour:
    """Return the colour that these LEDs in one place look like: amber for red and green, and otherwise one of theirs."""
    return Colour.AMBER if colours == AMBER_OF_TWO else next(iter(colours))


def _draw_led(frame: Frame, colour: Colour | None, lit: bool = True) -> Piece:
    """Return the glyph and style of one LED: bright if `lit`, and otherwise dim. A `colour` of None is an LED that can have
    any colour, and is drawn dark regardless of `lit`."""
    dark, bright = frame.glyphs.led
    if colour is None:
        return dark, QUIET
    return (bright, Style(color=LAMPS[colour], bold=True)) if lit else (dark, Style(color=LAMPS[colour], dim=True))
