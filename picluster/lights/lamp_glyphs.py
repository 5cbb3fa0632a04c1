"""A node's lamp on the screen: the state's own glyph, in the colour of the lamp on the board, blinking with it.

While the lamp is dark, the glyph is dimmed and not hidden, so that the state can be read at any moment.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from rich.segment import Segment
from rich.style import Style

from picluster.core.console.canvas import Frame, Line, Panel, Piece
from picluster.core.console.palette import AMBER, BAD, BLUE, GREEN, PLAIN, QUIET, RED, WARNING
from picluster.core.model.snapshot import ClusterSnapshot, NodeState
from picluster.lights.boards import Colour
from picluster.lights.state_colours import LIGHTS, Light, Pattern, is_lit_at

LAMPS: Mapping[Colour, str] = {Colour.GREEN: GREEN, Colour.AMBER: AMBER, Colour.RED: RED, Colour.BLUE: BLUE}

STATE_STYLES: dict[NodeState, Style] = {
    NodeState.HOLDER: Style(bold=True),
    NodeState.DEGRADED: WARNING,
    NodeState.NO_QUORUM: BAD,
    NodeState.SILENT: BAD,
    NodeState.LEFT: QUIET,
}
"""The styles of the states' words; others have the terminal's foreground."""


_LIT: Mapping[tuple[Colour, Pattern], Style] = {
    (colour, pattern): Style(color=LAMPS[colour], bold=True) for colour in Colour for pattern in Pattern
}
"""A separate style object for each blink pattern, though some are equal: `apply_blinking` finds the lamps of a drawn line by
identity."""
_BLINKING: Mapping[int, tuple[Pattern, Style]] = {
    id(style): (pattern, Style(color=LAMPS[colour], dim=True)) for (colour, pattern), style in _LIT.items() if pattern.blinks
}
"""The pattern and the dark style of each blinking lamp, by the identity of its lit style."""


def draw_state_lamp(state: NodeState, light: Light, frame: Frame) -> Piece:
    """Return the glyph of a node's state, in the colour of its light. A silent node has no light, but a red cross."""
    glyph = frame.glyphs.states[state]
    return glyph, word_style(state) if light.colour is None else _LIT[light.colour, light.pattern]


def get_lit_style(colour: Colour, pattern: Pattern) -> Style:
    """Return the style by which `apply_blinking` knows a lamp with this pattern."""
    return _LIT[colour, pattern]


def apply_blinking(lines: Sequence[Line], now_ns: int) -> list[Line]:
    """Return the lines with those blinking lamps dimmed that are off at `now_ns`, so that blinking needs no new drawing."""
    dark_patterns = {pattern for pattern in Pattern if not is_lit_at(pattern, now_ns)}
    return [_dim_lamps(line, dark_patterns) for line in lines]


def _dim_lamps(line: Line, dark_patterns: Collection[Pattern]) -> Line:
    """Return the line with the lamps of these patterns dimmed, or the same object if it has none."""
    changed: Line | None = None
    for index, (text, style, _) in enumerate(line):
        pattern, unlit = _BLINKING.get(id(style), (Pattern.SOLID, None))
        if unlit is not None and pattern in dark_patterns:
            changed = list(line) if changed is None else changed
            changed[index] = Segment(text, unlit)
    return line if changed is None else changed


def name_state(state: NodeState) -> str:
    """Return the word for a node's state on a screen. The state's value is what JSON has."""
    return {NodeState.HOLDER: "serving", NodeState.NO_QUORUM: "cut off", NodeState.LEFT: "stopped"}.get(state, state.value)


def word_style(state: NodeState) -> Style:
    return STATE_STYLES.get(state, PLAIN)


def draw_state_legend(frame: Frame) -> list[Line]:
    """Return a line for each node state, with its lamp, its name and its meaning."""
    return [
        frame.draw_row(
            draw_state_lamp(state, light, frame),
            (f" {frame.fit(name_state(state), 11)}", word_style(state)),
            (light.reason, QUIET),
        )
        for state, light in LIGHTS.items()
    ]


def _draw_legend_panel(_snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    return [frame.draw_heading("states"), *draw_state_legend(frame)][:height]


PANEL = Panel(_draw_legend_panel, lambda _snapshot, _frame: (1 + len(LIGHTS),))
