"""The panel of nodes: lamp, state, addresses, sensor readings and links.

If there are enough lines, each node has its own, with as many columns as the width allows; a remark that does not fit gets
another line. Otherwise several nodes share a line (`picluster.dashboard.panels.nodes`).

The column `links` is the matrix of links, a cell for each node in the order of the lines (`picluster.dashboard.panels.links`
draws it with names). `loss` is the loss on the node's worst link, of datagrams to it and from it.

If there are more nodes than lines, each line has several, with lamp, name and state only; the rest is counted. They are
sorted down the columns, as in `ls`, so that the arrow down selects the next one, as in the table.
"""

from __future__ import annotations

from collections.abc import Sequence

from rich.cells import cell_len
from rich.style import Style

from picluster.core.conditions.link_faults import NOT_SENDING_STATES
from picluster.core.console.canvas import Frame, Line, Panel, Piece
from picluster.core.console.palette import BAD, PLAIN, QUIET, WARNING
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView
from picluster.core.texts.amounts import format_duration
from picluster.dashboard.panels.columns import (
    COLUMNS,
    GRAPH_WIDTHS,
    VERDICT_STYLES,
    Column,
    GraphColumn,
    NodeRow,
    build_node_rows,
    describe_role,
    measure_leds_width,
)
from picluster.dashboard.wording import describe_state_counts
from picluster.lights.lamp_glyphs import name_state, word_style

COMPACT_GAP = 2
STATE_CELLS = max(len(name_state(state)) for state in NodeState)
COMPACT_NAME_CELLS_AT_MOST = 12
GAP = 2
REMARK_CELLS = 20
"""The width that is reserved for remarks before further columns, if remarks cannot have their own lines."""
NAME_CELLS_AT_MOST = 20


def count_compact_rows(entries: Sequence[NodeRow], frame: Frame) -> int:
    """Return how many lines it takes to show all nodes, several on each line."""
    return -(-len(entries) // _count_nodes_per_line(entries, frame))


def draw_compact_nodes(entries: Sequence[NodeRow], frame: Frame, height: int) -> list[Line]:
    """Return at most `height` lines with several nodes on each. The selected node is visible, and hidden ones are
    counted."""
    rows = min(height, count_compact_rows(entries, frame))
    if len(entries) > rows * _count_nodes_per_line(entries, frame):
        rows = max(0, height - 1)
    capacity = rows * _count_nodes_per_line(entries, frame)
    first = _find_first_visible(entries, frame.chosen, capacity)
    visible_entries = entries[first : first + capacity]
    hidden_entries = [*entries[:first], *entries[first + capacity :]]
    lines = [_draw_line(visible_entries[row::rows], _measure_name_width(entries), frame) for row in range(rows)]
    if hidden_entries:
        state_counts = describe_state_counts(entry.node for entry in hidden_entries)
        text = f"{frame.glyphs.up_down} {len(hidden_entries)} more: {state_counts}"
        lines.append(frame.draw_row((frame.fit(text, frame.inner_width), QUIET)))
    return lines


def _find_first_visible(entries: Sequence[NodeRow], chosen: str, capacity: int) -> int:
    """Return the index of the first node to show, so that the `chosen` one is near the middle of `capacity` nodes."""
    index = next((index for index, entry in enumerate(entries) if entry.node.name == chosen), 0)
    return max(0, min(index - capacity // 2, len(entries) - capacity))


def _measure_name_width(entries: Sequence[NodeRow]) -> int:
    return min(max(cell_len(entry.node.name) for entry in entries), COMPACT_NAME_CELLS_AT_MOST)


def _count_nodes_per_line(entries: Sequence[NodeRow], frame: Frame) -> int:
    """Return how many nodes fit side by side on a line; at least one."""
    return max(
        1,
        (frame.inner_width + COMPACT_GAP)
        // (measure_leds_width(frame) + 1 + _measure_name_width(entries) + 1 + STATE_CELLS + COMPACT_GAP),
    )


def _draw_line(entries: Sequence[NodeRow], name_width: int, frame: Frame) -> Line:
    pieces: list[Piece] = []
    for entry in entries:
        node = entry.node
        state_text = frame.fit(name_state(node.state), STATE_CELLS + COMPACT_GAP)
        pieces += [
            *entry.draw_leds(frame, measure_leds_width(frame)),
            *frame.draw_node_name(node.name, name_width),
            (f" {state_text}", word_style(node.state)),
        ]
    return frame.draw_row(*pieces)


@frozen_dataclass
class _Table:
    """The visible columns with their widths."""

    name: int
    """The width of the column of names."""
    columns: tuple[tuple[Column, int], ...]
    rest: int
    """Cells left for remarks."""
    all_columns: int
    """Cells from the first column to the margin."""


def _choose_remark(entry: NodeRow) -> tuple[str, Style]:
    """Return the text and style of the remark after a node's columns, such as its note or its worst reading. It may be
    empty."""
    node = entry.node
    if node.state is NodeState.SILENT and node.heard_s is not None:
        return f"{node.note}, last heard {format_duration(node.heard_s)} ago".removeprefix(", "), QUIET
    if node.identifying and not node.note:
        return "blinking (identify)", QUIET
    if node.note or not entry.troubles:
        return node.note, {NodeState.NO_QUORUM: BAD, NodeState.DEGRADED: WARNING}.get(node.state, QUIET)
    worst = entry.troubles[0]
    return str(worst), VERDICT_STYLES.get(worst.verdict, PLAIN)


def _is_away(entry: NodeRow) -> bool:
    """Return whether the node is not heard from, so that its columns are empty and its remark can use their width."""
    return entry.node.state in NOT_SENDING_STATES


def _lay_out_table(entries: Sequence[NodeRow], frame: Frame, remark_cells: int = 0) -> _Table:
    """Choose by rank the columns that fit, and their widths. If a node has a remark, `remark_cells` stay free for it."""
    longest = max((cell_len(entry.node.name) for entry in entries), default=0)
    name_width = min(max(longest, 4), NAME_CELLS_AT_MOST, max(4, frame.inner_width // 5))
    all_columns = frame.inner_width - (measure_leds_width(frame) + 1 + name_width + GAP + STATE_CELLS)
    reserve = remark_cells if any(_choose_remark(entry)[0] and not _is_away(entry) for entry in entries) else 0
    free_width = all_columns
    widths: dict[Column, int] = {}
    for column in sorted(COLUMNS, key=lambda column: column.rank):
        width = column.measure_width(entries, frame)
        if width and free_width - width - column.gap >= reserve:
            widths[column] = width
            free_width -= width + column.gap
    graph_columns = [column for column in widths if isinstance(column, GraphColumn)]
    min_graph_width = GRAPH_WIDTHS[-1]
    graph_width = next(
        width
        for width in GRAPH_WIDTHS
        if width == min_graph_width or (width - min_graph_width) * len(graph_columns) <= free_width - reserve
    )
    widths |= dict.fromkeys(graph_columns, graph_width)
    columns = tuple((column, widths[column]) for column in COLUMNS if column in widths)
    return _Table(
        name_width, columns, free_width - (graph_width - min_graph_width) * len(graph_columns) - GAP, all_columns - GAP
    )


def _format_title(frame: Frame) -> str:
    return f"nodes with “{frame.filter}”" if frame.filter else "nodes"


def _draw_header(table: _Table, frame: Frame) -> Line:
    """Return the table's first line, with the panel's title and the titles of the columns."""
    title = _format_title(frame)
    labels = " " * max(1, measure_leds_width(frame) + 1 + table.name + GAP + STATE_CELLS - len(title))
    for column, width in table.columns:
        labels += " " * column.gap + frame.fit(column.describe(frame), width, column.align)
    return frame.draw_heading(title, labels)


def _draw_row(entry: NodeRow, table: _Table, frame: Frame, *, is_remark_below: bool) -> Line:
    """Return a node's line in the table: its lamp, name, state and columns, and its remark if that has room and is not on
    the next line. A node that is away has its remark in place of the columns."""
    node = entry.node
    pieces: list[Piece] = [
        *entry.draw_leds(frame, measure_leds_width(frame)),
        *frame.draw_node_name(node.name, table.name),
        (" " * GAP + frame.fit(name_state(node.state), STATE_CELLS), word_style(node.state)),
    ]
    remark, style = _choose_remark(entry)
    if _is_away(entry):
        return frame.draw_row(*pieces, (" " * GAP + frame.fit(remark, table.all_columns), style))
    for column, width in table.columns:
        pieces += [(" " * column.gap, PLAIN), *column.draw_cell(entry, width, frame)]
    if not is_remark_below and table.rest > 4:
        pieces.append((" " * GAP + frame.fit(remark, table.rest), style))
    return frame.draw_row(*pieces)


def _draw_remark_line(entry: NodeRow, table: _Table, frame: Frame) -> Line | None:
    """Return an extra line for a remark that does not fit on the node's line, or None if it fits."""
    remark, style = _choose_remark(entry)
    if cell_len(remark) <= max(0, table.all_columns if _is_away(entry) else table.rest):
        return None
    indent = measure_leds_width(frame) + 1 + table.name + GAP
    return frame.draw_row((" " * indent + frame.fit(remark, frame.inner_width - indent), style))


def _count_remark_lines(entries: Sequence[NodeRow], table: _Table, frame: Frame) -> int:
    """Return how many nodes need an extra line for their remark."""
    return sum(_draw_remark_line(entry, table, frame) is not None for entry in entries)


def _draw_table(entries: Sequence[NodeRow], frame: Frame, height: int) -> list[Line]:
    """Return a header and a line for each node, with extra lines for long remarks as far as `height` allows."""
    table = _lay_out_table(entries, frame)
    spare_lines = height - 1 - len(entries)
    if spare_lines < _count_remark_lines(entries, table, frame):
        table = _lay_out_table(entries, frame, REMARK_CELLS)
    lines = [_draw_header(table, frame)]
    for entry in entries:
        remark_line = _draw_remark_line(entry, table, frame) if spare_lines > 0 else None
        lines.append(_draw_row(entry, table, frame, is_remark_below=remark_line is not None))
        if remark_line is not None:
            lines.append(remark_line)
            spare_lines -= 1
    return lines


def matches_filter(node: NodeView, filter_text: str) -> bool:
    """Return whether a node has every word of the filter in its name, state, role, note or addresses, ignoring case."""
    searchable_text = " ".join((node.name, name_state(node.state), describe_role(node), node.note, *node.holds)).lower()
    return all(word in searchable_text for word in filter_text.lower().split())


def list_visible_nodes(snapshot: ClusterSnapshot, frame: Frame) -> Sequence[NodeRow]:
    entries = build_node_rows(snapshot)
    return [entry for entry in entries if matches_filter(entry.node, frame.filter)] if frame.filter else entries


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the nodes in at most `height` lines: as a table if each can have a line, and otherwise several on a line."""
    entries = list_visible_nodes(snapshot, frame)
    if not entries:
        return [
            frame.draw_heading(_format_title(frame)),
            frame.draw_row(("none" if frame.filter else "none found yet", QUIET)),
        ][:height]
    if height > len(entries):
        return _draw_table(entries, frame, height)
    title_lines = [frame.draw_heading(_format_title(frame))] if height > 2 else []
    return [*title_lines, *draw_compact_nodes(entries, frame, height - len(title_lines))][:height]


def _list_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    """Return the panel's useful heights in lines, from a compact list up to the table with all remarks."""
    entries = list_visible_nodes(snapshot, frame)
    if not entries:
        return (2,)
    compact_height = 1 + count_compact_rows(entries, frame)
    full_height = 1 + len(entries) + _count_remark_lines(entries, _lay_out_table(entries, frame), frame)
    return min(3, compact_height), min(6, compact_height), compact_height, 1 + len(entries), full_height


PANEL = Panel(_draw, _list_heights)
