"""The matrix of links: a line for each receiver, a column for each sender.

    links ──────── 1  2  3  4  nas
     pi1            ╲  ·  ·  ·  ·
     pi2            ·  ╲  ·  ✕  ·       pi2 receives nothing from pi4 …
     pi3            ·  ·  ╲  ·  ·
     pi4            ·  ·  ·  ╲  3       … and pi4 loses a third of the datagrams from nas

Working links are inconspicuous, so that faults stand out. One-way faults stand out most, since they are easily overlooked:
the opposite direction works.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import groupby

from rich.cells import cell_len
from rich.style import Style

from picluster.core.conditions.link_faults import PathState, describe_link_faults, judge_paths
from picluster.core.console.canvas import Frame, Line, Panel, Piece
from picluster.core.console.palette import ALARM, BAD, GOOD, PLAIN, QUIET, STRONG, WARNING
from picluster.core.model.snapshot import ClusterSnapshot, NodeView
from picluster.core.texts.amounts import spell_count

STYLES: dict[PathState, Style] = {
    PathState.ITSELF: QUIET,
    PathState.GOOD: PLAIN,
    PathState.LOSSY: WARNING,
    PathState.ONE_WAY: ALARM,
    PathState.BROKEN: BAD,
    PathState.AWAY: QUIET,
    PathState.UNKNOWN: PLAIN,
}
HEAD_CELLS_AT_MOST = 5
NAME_CELLS_AT_MOST = 16


def choose_link_symbol(link_state: PathState, loss: int | None, frame: Frame) -> str:
    """Return the symbol for a link's state. A loss of 10 % or more is shown as a digit, in tenths."""
    return (
        str(min(9, loss // 10)) if link_state is PathState.LOSSY and loss and loss >= 10 else frame.glyphs.ways[link_state]
    )


def draw_link_symbols(node: NodeView, link_states: Sequence[PathState], frame: Frame, gap: int = 0) -> Iterable[Piece]:
    """Yield styled symbols for what one node receives from each node, each followed by `gap` spaces."""
    losses = node.hears or (None,) * len(link_states)
    marks = [
        (choose_link_symbol(link_state, loss, frame) + " " * gap, STYLES[link_state])
        for link_state, loss in zip(link_states, losses, strict=True)
    ]
    for style, same_style in groupby(marks, key=lambda piece: piece[1]):
        yield "".join(text for text, _ in same_style), style


def _build_column_headings(nodes: Sequence[NodeView]) -> list[str]:
    """Return the node names without their common prefix, such as `1` for pi1; or running numbers if those are too long."""
    names = [node.name for node in nodes]
    numbered_names = [name for name in names if name[-1:].isdecimal()]
    prefix = numbered_names[0].rstrip("0123456789") if numbered_names else ""
    headings = [name.removeprefix(prefix) for name in names]
    if max(map(cell_len, headings)) > HEAD_CELLS_AT_MOST:
        return [str(count) for count in range(1, len(names) + 1)]
    return headings


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the matrix of links, with a line for each receiving node; or a summary if there is no room for all of it."""
    nodes = snapshot.nodes
    if height <= len(nodes):
        return _draw_summary_line(snapshot, frame, height)
    link_states = judge_paths(snapshot)
    headings = _build_column_headings(nodes)
    column_width = max(map(cell_len, headings)) + 1
    name_width = _measure_name_width(nodes)
    is_numbered = headings[0] == "1" and not nodes[0].name.endswith("1")
    lines = [
        frame.draw_heading(
            "links", " " * (name_width - 2) + "".join(frame.fit(heading, column_width, "right") for heading in headings)
        )
    ]
    for count, (node, row) in enumerate(zip(nodes, link_states, strict=True), 1):
        title = f"{count} {node.name}" if is_numbered else node.name
        pieces: list[Piece] = [(frame.fit(title, name_width + 3), STRONG if node.name == frame.chosen else PLAIN)]
        for piece, style in draw_link_symbols(node, row, frame, gap=0):
            spread = (" " * (column_width - 1)).join(piece)
            pieces += [(" " * (column_width - 1), PLAIN), (spread, style)]
        lines.append(frame.draw_row(*pieces))
    return lines[:height]


def draw_links_page(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the page of links in at most `height` lines: the matrix, its legend, and each fault as a sentence."""
    if len(snapshot.nodes) < 2:
        return [frame.draw_row(("there are no links yet", QUIET))][:height]
    legend: list[Line] = [
        frame.draw_row((glyph, style), (f"  {meaning}", QUIET)) for glyph, style, meaning in _list_legend_entries(frame)
    ]
    fault_lines = [
        frame.draw_row((text, BAD))
        for fault in describe_link_faults(snapshot)
        for text in frame.wrap(fault, frame.inner_width)
    ] or [frame.draw_row((_describe_faultless_links(snapshot), PLAIN))]
    lines = [
        *_draw(snapshot, frame, 1 + len(snapshot.nodes)),
        frame.draw_blank_row(),
        *legend,
        frame.draw_blank_row(),
        *fault_lines,
    ]
    return lines[:height]


def _list_legend_entries(frame: Frame) -> Iterable[tuple[str, Style, str]]:
    """Yield (symbol, style, meaning) for each kind of link in the matrix."""
    glyphs = frame.glyphs.ways
    yield glyphs[PathState.GOOD], PLAIN, "the row's node receives from the column's node"
    yield "3", WARNING, "it receives, with 30 % loss"
    yield glyphs[PathState.BROKEN], BAD, "both are up, but neither receives from the other"
    yield glyphs[PathState.ONE_WAY], ALARM, "it receives nothing, but the other does: a one-way fault"
    yield glyphs[PathState.AWAY], QUIET, "the column's node is down"


def _measure_name_width(nodes: Sequence[NodeView]) -> int:
    return min(NAME_CELLS_AT_MOST, max(5, *(cell_len(node.name) for node in nodes)))


def _list_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    """Return the panel's useful heights: one line, then the whole matrix if it is not too wide; 0 without two nodes."""
    nodes = snapshot.nodes
    if len(nodes) < 2:
        return (0,)
    column_width = max(map(cell_len, _build_column_headings(nodes))) + 1
    fits = _measure_name_width(nodes) + 3 + column_width * len(nodes) <= frame.inner_width
    return (1, 1, 1, 1, 1 + len(nodes)) if fits else (1,)


def _describe_faultless_links(snapshot: ClusterSnapshot) -> str:
    return "all running nodes reach each other" if any(node.hears for node in snapshot.nodes) else "not known yet"


def _draw_summary_line(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return one line that names the first faulty link and counts the others, or says that there is no fault."""
    link_faults = describe_link_faults(snapshot)
    good_glyph = frame.glyphs.good
    bad_glyph = frame.glyphs.bad
    # Aligned with the text of the quorum line above, which follows a mark for each voter.
    indent = " " * max(0, len(snapshot.quorum.voters) - 1)
    start: list[Piece] = [
        ("links   ", STRONG),
        (bad_glyph if link_faults else good_glyph, BAD if link_faults else GOOD),
        (f"{indent}  ", PLAIN),
    ]
    if not link_faults:
        return [frame.draw_row(*start, (_describe_faultless_links(snapshot), PLAIN))][:height]
    more = f", and {spell_count(len(link_faults) - 1)} more" if len(link_faults) > 1 else ""
    room = frame.inner_width - 11 - len(indent) - len(more)
    return [frame.draw_row(*start, (frame.fit(link_faults[0], room).rstrip() + more, BAD))][:height]


PANEL = Panel(_draw, _list_heights)
LINE = Panel(_draw_summary_line, lambda snapshot, _frame: (int(len(snapshot.nodes) > 1),))
"""One line: the first fault, or that there is none."""
