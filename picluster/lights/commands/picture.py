"""Draws boards: a node's 40-pin header with its wires, and a cluster's boards side by side, with every lamp as it is lit.

The lamps are computed by the same functions as on the boards (`picluster.lights`). Their meaning is written beside them,
since a still picture does not blink.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from rich.cells import cell_len
from rich.console import Console

from picluster.core.console.canvas import Frame, Line, Piece, RenderableLines
from picluster.core.console.glyphs import Glyphs
from picluster.core.console.palette import BAD, NAME, PLAIN, QUIET, WARNING
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView
from picluster.core.vitals import Rating, judge, troubles
from picluster.lights.board_glyphs import LampLayout, compute_glows, have_leds_failed
from picluster.lights.boards import BUTTON_PART, LEDS_PART, Colour, Wiring
from picluster.lights.colour_fallback import Glow
from picluster.lights.lamp_glyphs import word_style
from picluster.lights.state_colours import Pattern

PHYSICAL: Mapping[int, int] = {
    2: 3,
    3: 5,
    4: 7,
    14: 8,
    15: 10,
    17: 11,
    18: 12,
    27: 13,
    22: 15,
    23: 16,
    24: 18,
    10: 19,
    9: 21,
    25: 22,
    11: 23,
    8: 24,
    7: 26,
    0: 27,
    1: 28,
    5: 29,
    6: 31,
    12: 32,
    13: 33,
    19: 35,
    16: 36,
    26: 37,
    20: 38,
    21: 40,
}
"""The pin's place on the header by its BCM number."""
GROUNDS = (6, 9, 14, 20, 25, 30, 34, 39)
POWER: Mapping[int, str] = {1: "3V", 17: "3V", 2: "5V", 4: "5V"}
FREE = "·"
GROUND = "–"
PATTERN_LABELS: Mapping[Pattern, str] = {
    Pattern.SOLID: "steady",
    Pattern.HEARTBEAT: "2 flashes",
    Pattern.SLOW: "slow",
    Pattern.FAST: "fast",
    Pattern.CALL: "3 flashes",
    Pattern.BLIP: "a blip",
    Pattern.OFF: "dark",
}
CAPTION_WIDTH = 21
LAMPS_GAP = "  "
BOARDS_GAP = "   "


@frozen_dataclass
class Wire:
    """One pin that is in use."""

    mark: str
    """The wire's label in the drawing: `r2` is the red of the second lamp."""
    purpose: str
    pin: int
    """BCM number."""

    def __str__(self) -> str:
        return f"{self.mark:<3}{self.purpose:<9}GPIO {self.pin:<3} pin {PHYSICAL[self.pin]}"


def wires_of(wiring: Wiring) -> Iterator[Wire]:
    """Yield a wire for each GPIO pin in use: those of the lamps, the strip and the button."""
    for number, lamp in enumerate(wiring.lamps, 1):
        for colour, pin in lamp.items():
            mark = colour.value[0] + (str(number) if len(wiring.lamps) > 1 else "")
            yield Wire(mark, f"{colour.value} {number}" if len(wiring.lamps) > 1 else colour.value, pin)
    if wiring.strip:
        yield Wire("D", "data", wiring.strip.data)
        yield Wire("C", "clock", wiring.strip.clock)
    if wiring.button is not None:
        yield Wire("B", "button", wiring.button)


def draw_pin_header(wiring: Wiring) -> list[str]:
    """Draw the 40-pin header with the wired pins marked, in four lines, or return no lines if nothing is wired.

    The view is from above, with the card's end at the left: the even pins are the row along the board's edge.
    """
    marks = {PHYSICAL[wire.pin]: wire.mark for wire in wires_of(wiring)}
    if not marks:
        return []
    marks = {pin: marks.get(pin) or POWER.get(pin) or (GROUND if pin in GROUNDS else FREE) for pin in range(1, 41)}
    edge = range(2, 41, 2)
    inner = range(1, 41, 2)
    rows = (
        [str(pin) for pin in edge],
        [marks[pin] for pin in edge],
        [marks[pin] for pin in inner],
        [str(pin) for pin in inner],
    )
    return ["".join(f"{cell:>3}" for cell in row) for row in rows]


def draw_boards(
    snapshot: ClusterSnapshot, wirings: Mapping[str, Wiring], frame: Frame, now_ns: int | None = None
) -> list[Line]:
    """Draw all boards with their lamps, as many side by side as fit. `wirings` are by node name.

    `now_ns` is the moment that decides which blinking lamps are lit; with None, for a still picture, all are.
    """
    pairs = [(node, wirings.get(node.name, Wiring())) for node in snapshot.nodes]
    lamps_width = max((len(LampLayout.from_wiring(wiring).lamps) for _, wiring in pairs), default=0)
    width = min(lamps_width + len(LAMPS_GAP) + CAPTION_WIDTH, frame.inner_width)
    drawings = [_draw_board(node, wiring, snapshot.nodes, width, frame, now_ns) for node, wiring in pairs]
    boards_per_row = max(1, (frame.inner_width + len(BOARDS_GAP)) // (width + len(BOARDS_GAP)))
    lines: list[Line] = []
    for start in range(0, len(drawings), boards_per_row):
        row_of_boards = drawings[start : start + boards_per_row]
        height = max(map(len, row_of_boards))
        for number in range(height):
            rows = [board[number] if number < len(board) else [(" " * width, PLAIN)] for board in row_of_boards]
            lines.append(frame.draw_row(*[piece for row in rows for piece in (*row, (BOARDS_GAP, PLAIN))]))
        lines.append(frame.draw_blank_row())
    return lines[:-1]


def print_boards(snapshot: ClusterSnapshot, wirings: Mapping[str, Wiring], glyphs: Glyphs) -> None:
    """Print a still picture of all boards' lamps, with the terminal's width and colours."""
    console = Console(highlight=False)
    console.print(RenderableLines(draw_boards(snapshot, wirings, Frame(console.width, glyphs))), end="")


def _draw_board(
    node: NodeView, wiring: Wiring, nodes: Sequence[NodeView], width: int, frame: Frame, now_ns: int | None
) -> list[list[Piece]]:
    """Draw one board with its node's name, its lamps and their meaning, in lines of exactly this width."""
    layout = LampLayout.from_wiring(wiring)
    count = len(layout.lamps)
    glows = compute_glows(node, wiring, nodes)
    lit = [glow.colours if now_ns is None else glow.colours_at(now_ns) for glow in glows]
    lamps = list(layout.draw_rows(lit, frame))
    if wiring.panel:
        lamps.append([(str(number % 10), QUIET) for number in range(1, count + 1)])
    captions = [
        *_describe_node(node, width - count - len(LAMPS_GAP), frame),
        ("shows every node" if wiring.panel and not have_leds_failed(node) else _describe_glow(glows), QUIET),
    ]
    name = frame.fit(node.name, min(cell_len(node.name), width - 2))
    rows: list[list[Piece]] = [[(name, NAME), (f" {frame.glyphs.rule * (width - cell_len(name) - 1)}", QUIET)]]
    for number in range(max(len(lamps), len(captions))):
        leds = lamps[number] if number < len(lamps) else [(" " * count, PLAIN)]
        text, style = captions[number] if number < len(captions) else ("", PLAIN)
        rows.append([*leds, (LAMPS_GAP, PLAIN), (frame.fit(text, width - count - len(LAMPS_GAP)), style)])
    return rows


def _describe_node(node: NodeView, width: int, frame: Frame) -> Iterator[Piece]:
    """Yield styled lines with the node's state and its worst sensor reading, and what has failed of LEDs and button."""
    holds = node.state is NodeState.HOLDER
    state_text = f"holds {', '.join(node.holds)}" if holds else node.state.value
    yield "not heard yet" if node.heard_s is None else state_text, word_style(node.state)
    for trouble in troubles(judge(node.vitals))[:1]:
        style = BAD if trouble.verdict is Rating.BAD else WARNING
        yield from ((line, style) for line in frame.wrap(str(trouble), width))
    for failure in node.failed_parts:
        if failure.part in (LEDS_PART, BUTTON_PART):
            yield from ((line, WARNING) for line in frame.wrap(str(failure), width))


def _describe_glow(glows: Sequence[Glow]) -> str:
    """Return the lamps' colour and pattern as text, such as `green, steady`. All lamps that show one node look the same."""
    if not glows:
        return "no lamps"
    colours = glows[0].colours
    names = "+".join(colour.value for colour in Colour if colour in colours) if len(colours) < 3 else "all"
    return f"{names}, {PATTERN_LABELS[glows[0].pattern]}" if colours else PATTERN_LABELS[glows[0].pattern]
