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
from picluster.lights.state_colours import LIGHTS, Light, Pattern, lit

LAMPS: Mapping[Colour, str] = {Colour.GREEN: GREEN, Colour.AMBER: AMBER, Colour.RED: RED, Colour.BLUE: BLUE}

WORDS: dict[NodeState, Style] = {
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
"""A separate style object for each blink pattern, though some are equal: `at_moment` finds the lamps of a drawn line by
identity."""
_BLINKING: Mapping[int, tuple[Pattern, Style]] = {
    id(style): (pattern, Style(color=LAMPS[colour], dim=True)) for (colour, pattern), style in _LIT.items() if pattern.blinks
}
"""By the identity of the lit style: its pattern, and its dark style."""


def lamp(state: NodeState, light: Light, frame: Frame) -> Piece:
    """The lit glyph of a state. A silent node has no light, but a red cross."""
    glyph = frame.glyphs.states[state]
    return glyph, word_style(state) if light.colour is None else _LIT[light.colour, light.pattern]


def at_moment(lines: Sequence[Line], now_ns: int) -> list[Line]:
    """The drawn lines with their lamps as they are at that moment of a monotonic clock. So blinking needs no new
    drawing."""
    dark = {pattern for pattern in Pattern if not lit(pattern, now_ns)}
    return [_line_at_moment(line, dark) for line in lines]


def _line_at_moment(line: Line, dark: Collection[Pattern]) -> Line:
    changed: Line | None = None
    for index, (text, style, _) in enumerate(line):
        pattern, unlit = _BLINKING.get(id(style), (Pattern.SOLID, None))
        if unlit is not None and pattern in dark:
            changed = list(line) if changed is None else changed
            changed[index] = Segment(text, unlit)
    return line if changed is None else changed


def word_style(state: NodeState) -> Style:
    return WORDS.get(state, PLAIN)


def legend(frame: Frame) -> list[Line]:
    """Each state with its lamp, its word and its meaning."""
    return [
        frame.row(lamp(state, light, frame), (f" {frame.fit(state.value, 11)}", word_style(state)), (light.reason, QUIET))
        for state, light in LIGHTS.items()
    ]


def _draw(_snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    return [frame.rule("states"), *legend(frame)][:height]


PANEL = Panel(_draw, lambda _snapshot, _frame: (1 + len(LIGHTS),))
