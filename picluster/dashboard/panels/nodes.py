"""The panel of nodes: lamp, state, addresses, sensor readings and links.

If there are enough lines, each node has its own, with as many columns as the width allows; a remark that does not fit gets
another line. Otherwise several nodes share a line (`picluster.dashboard.panels.compact_nodes`).

The column `links` is the matrix of links, a cell for each node in the order of the lines (`picluster.dashboard.panels.links`
draws it with names). `loss` is the loss on the node's worst link, of datagrams to it and from it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from rich.cells import cell_len
from rich.style import Style

from picluster.core.console.canvas import Frame, Line, Panel, Piece
from picluster.core.console.palette import BAD, PLAIN, QUIET, WARNING
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView
from picluster.core.texts.amounts import duration
from picluster.core.texts.links import AWAY
from picluster.dashboard.panels.columns import COLUMNS, COURSE_CELLS, VERDICTS, Column, Course, role
from picluster.dashboard.panels.compact_nodes import STATE_CELLS, crowd, rows_needed
from picluster.dashboard.panels.node_rows import Entry, roster
from picluster.lights.lamp_glyphs import lamp, word_style

GAP = 2
REMARK_CELLS = 20
"""The width that is reserved for remarks before further columns, if remarks cannot have their own lines."""
NAME_CELLS_AT_MOST = 20


@dataclass(frozen=True, slots=True)
class _Table:
    """The visible columns with their widths."""

    name: int
    columns: tuple[tuple[Column, int], ...]
    rest: int
    """Cells left for remarks."""
    all_columns: int
    """Cells from the first column to the margin."""


def _remark(entry: Entry) -> tuple[str, Style]:
    """The text after the columns: the node's note, or its worst reading."""
    node = entry.node
    if node.state is NodeState.SILENT and node.heard_s is not None:
        return f"{node.note}, last heard {duration(node.heard_s)} ago".removeprefix(", "), QUIET
    if node.identifying and not node.note:
        return "blinks, to be found", QUIET
    if node.note or not entry.troubles:
        return node.note, {NodeState.NO_QUORUM: BAD, NodeState.DEGRADED: WARNING}.get(node.state, QUIET)
    worst = entry.troubles[0]
    return str(worst), VERDICTS.get(worst.verdict, PLAIN)


def _is_unheard(entry: Entry) -> bool:
    """Whether its columns are empty, so that its remark can use their width."""
    return entry.node.state in AWAY


def _table(entries: Sequence[Entry], frame: Frame, remark_cells: int = 0) -> _Table:
    longest = max((cell_len(entry.node.name) for entry in entries), default=0)
    name = min(max(longest, 4), NAME_CELLS_AT_MOST, max(4, frame.inner // 5))
    all_columns = frame.inner - (2 + name + GAP + STATE_CELLS)
    reserve = remark_cells if any(_remark(entry)[0] and not _is_unheard(entry) for entry in entries) else 0
    rest = all_columns
    chosen: dict[Column, int] = {}
    for column in sorted(COLUMNS, key=lambda column: column.rank):
        cells = column.cells(entries, frame)
        if cells and rest - cells - column.gap >= reserve:
            chosen[column] = cells
            rest -= cells + column.gap
    courses = [column for column in chosen if isinstance(column, Course)]
    least = COURSE_CELLS[-1]
    wider = next(cells for cells in COURSE_CELLS if cells == least or (cells - least) * len(courses) <= rest - reserve)
    chosen |= dict.fromkeys(courses, wider)
    columns = tuple((column, chosen[column]) for column in COLUMNS if column in chosen)
    return _Table(name, columns, rest - (wider - least) * len(courses) - GAP, all_columns - GAP)


def _title(frame: Frame) -> str:
    return f"nodes with “{frame.filter}”" if frame.filter else "nodes"


def _header(table: _Table, frame: Frame) -> Line:
    title = _title(frame)
    labels = " " * max(1, 2 + table.name + GAP + STATE_CELLS - len(title))
    for column, width in table.columns:
        labels += " " * column.gap + frame.fit(column.title, width, column.align)
    return frame.rule(title, labels)


def _row(entry: Entry, table: _Table, frame: Frame, *, below: bool) -> Line:
    """One node. `below`: its remark is on the next line."""
    node = entry.node
    glyph, light = lamp(node.state, entry.light, frame)
    pieces: list[Piece] = [
        (f"{glyph} ", light),
        *frame.name(node.name, table.name),
        (" " * GAP + frame.fit(node.state.value, STATE_CELLS), word_style(node.state)),
    ]
    remark, style = _remark(entry)
    if _is_unheard(entry):
        return frame.row(*pieces, (" " * GAP + frame.fit(remark, table.all_columns), style))
    for column, width in table.columns:
        pieces += [(" " * column.gap, PLAIN), *column.pieces(entry, width, frame)]
    if not below and table.rest > 4:
        pieces.append((" " * GAP + frame.fit(remark, table.rest), style))
    return frame.row(*pieces)


def _line_below(entry: Entry, table: _Table, frame: Frame) -> Line | None:
    """The line of a remark that does not fit on the node's line; None if it fits."""
    remark, style = _remark(entry)
    if cell_len(remark) <= max(0, table.all_columns if _is_unheard(entry) else table.rest):
        return None
    indent = 2 + table.name + GAP
    return frame.row((" " * indent + frame.fit(remark, frame.inner - indent), style))


def _lines_below(entries: Sequence[Entry], table: _Table, frame: Frame) -> int:
    return sum(_line_below(entry, table, frame) is not None for entry in entries)


def _as_table(entries: Sequence[Entry], frame: Frame, height: int) -> list[Line]:
    table = _table(entries, frame)
    spare = height - 1 - len(entries)
    if spare < _lines_below(entries, table, frame):
        table = _table(entries, frame, REMARK_CELLS)
    lines = [_header(table, frame)]
    for entry in entries:
        below = _line_below(entry, table, frame) if spare > 0 else None
        lines.append(_row(entry, table, frame, below=below is not None))
        if below is not None:
            lines.append(below)
            spare -= 1
    return lines


def matches(node: NodeView, words: str) -> bool:
    """Whether a node has all of these words in its name, state, role, note or addresses."""
    said = " ".join((node.name, node.state.value, role(node), node.note, *node.holds)).lower()
    return all(word in said for word in words.lower().split())


def shown(snapshot: ClusterSnapshot, frame: Frame) -> Sequence[Entry]:
    entries = roster(snapshot)
    return [entry for entry in entries if matches(entry.node, frame.filter)] if frame.filter else entries


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    entries = shown(snapshot, frame)
    if not entries:
        return [frame.rule(_title(frame)), frame.row(("none" if frame.filter else "none found yet", QUIET))][:height]
    if height > len(entries):
        return _as_table(entries, frame, height)
    head = [frame.rule(_title(frame))] if height > 2 else []
    return [*head, *crowd(entries, frame, height - len(head))][:height]


def _heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    entries = shown(snapshot, frame)
    if not entries:
        return (2,)
    together = 1 + rows_needed(entries, frame)
    everything = 1 + len(entries) + _lines_below(entries, _table(entries, frame), frame)
    return min(3, together), min(6, together), together, 1 + len(entries), everything


PANEL = Panel(_draw, _heights)
