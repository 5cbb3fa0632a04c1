"""The table of services, with a row for each floating address that has none. Rows with trouble come first."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from rich.style import Style

from picluster.core.conditions.rehearsals import Proof
from picluster.core.conditions.workloads import HELD, Workload, list_workloads
from picluster.core.console.canvas import Align, Frame, Line, Panel, Piece, measure_text_width
from picluster.core.console.palette import BAD, CHOSEN, GOOD, NAME, PLAIN, QUIET, SEVERITIES, STATES, STRONG, WARNING
from picluster.core.console.recent_history import APP_CPU, APP_MEMORY, Measure
from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import MEGABYTE
from picluster.core.model.events import Severity
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.amounts import format_duration
from picluster.core.texts.exits import describe_exit_briefly
from picluster.core.texts.links import find_link
from picluster.core.texts.service_data import Cell, describe_backup, describe_copy, describe_fill
from picluster.core.texts.services import describe_cause, describe_move_time
from picluster.dashboard.navigation import row_key
from picluster.dashboard.panels.graphs import describe_scale, draw_bars
from picluster.dashboard.wording import name_service

LEAST_GAP = 2
MOST_GAP = 5
BUSY_PERCENT = 50
"""From this share of a core on, the figure is bold. It is no warning, since work is what apps are for."""
URGENT_RANK = 2
"""The rank of a column that has a warning, or by which the table is sorted."""
GRAPHS_RANK = 10
"""Graphs get their room before the columns from this rank on."""
LEAST_GRAPH_CELLS = 10
MOST_GRAPH_CELLS = 30


@frozen_dataclass
class ServiceColumn:
    title: str
    rank: int
    """Columns with lower ranks are shown first."""
    cell: Callable[[Workload], Piece]
    align: Align = "left"
    least: int = 0
    """The column's smallest width, so that the table does not move when a time gets longer."""
    measure: Measure[ServiceView] | None = None
    """What the column shows, if the table can be sorted by it. A wide table has its graph too."""


def _format_nodes(workload: Workload) -> Piece:
    """Return the cell that says where a service runs: the first node, and the number of others, as in `pi1 +2`."""
    nodes = workload.nodes
    return f"{nodes[0]} +{len(nodes) - 1}" if nodes[1:] else "".join(nodes), NAME


def _format_successor(workload: Workload) -> Piece:
    """Return the cell with the node that would take over, and whether that was rehearsed; or FAILED, or NONE."""
    verdict = workload.succession.verdict
    if verdict and verdict.proof is Proof.FAILED:
        return "FAILED", WARNING + STRONG
    if verdict:
        return (
            (f"{workload.successor} tested", GOOD)
            if verdict.proof is Proof.TRIED
            else (f"{workload.successor} untested", PLAIN)
        )
    if workload.successor or not workload.is_running:
        return workload.successor, GOOD
    return "NONE", WARNING + STRONG


def _format_last_move(workload: Workload) -> Piece:
    """Return the cell that says from which node, when and why the service's address last moved; empty if it never did."""
    move = workload.floating.last_move if workload.floating else None
    if move is None or not move.previous:
        return "", PLAIN
    return f"from {move.previous}{describe_move_time(move)}: {describe_cause(move)}", QUIET


def format_state(workload: Workload) -> Piece:
    return "up" if workload.state == HELD else workload.state, PLAIN if workload.is_running else SEVERITIES[
        workload.severity
    ]


def _format_restarts(workload: Workload) -> Piece:
    """Return the cell with the number of restarts and the cause of the last crash, such as `2, code 3`."""
    view = workload.service
    if view is None:
        return "", PLAIN
    cause = describe_exit_briefly(view.last_exit) if view.last_exit and view.last_exit.is_crash else ""
    return ", ".join(filter(None, (str(view.restarts or ""), cause))), WARNING if view.recent_crash else QUIET


def _read_usage(workload: Workload, measure: Measure[ServiceView]) -> float | None:
    return measure.read(workload.service) if workload.service else None


def _build_usage_column(measure: Measure[ServiceView], least: int) -> ServiceColumn:
    def format_cell(workload: Workload) -> Piece:
        value = _read_usage(workload, measure)
        is_busy = measure is APP_CPU and (value or 0) >= BUSY_PERCENT
        return "" if value is None else measure.words(value), STRONG if is_busy else PLAIN

    return ServiceColumn(measure.title, 3, format_cell, "right", least, measure)


def _format_writes(workload: Workload) -> Piece:
    """Return the cell with the amount of data that the service writes a day; empty if that is unknown."""
    data = workload.service.data if workload.service else None
    return f"{format_size(data.written_mb_a_day * MEGABYTE)}/d" if data and data.written_mb_a_day else "", PLAIN


def _style_by_severity(describe: Callable[[Workload], Cell]) -> Callable[[Workload], Piece]:
    def format_cell(workload: Workload) -> Piece:
        text, severity = describe(workload)
        return text, QUIET if text in ("off", "?") else SEVERITIES[severity]

    return format_cell


COLUMNS = (
    ServiceColumn("state", 1, format_state, least=8),
    ServiceColumn("on", 0, _format_nodes),
    ServiceColumn("for", 8, lambda row: ("" if row.for_s is None else format_duration(row.for_s), PLAIN), "right", 6),
    ServiceColumn("restarts", 4, _format_restarts),
    _build_usage_column(APP_CPU, 5),
    _build_usage_column(APP_MEMORY, 7),
    ServiceColumn("failover", 3, _format_successor),
    ServiceColumn("copy", 6, _style_by_severity(describe_copy), "right", 6),
    ServiceColumn("volume", 7, _style_by_severity(describe_fill), "right"),
    ServiceColumn("backup", 5, _style_by_severity(describe_backup), "right"),
    ServiceColumn("writes", 11, _format_writes, "right"),
    ServiceColumn("address", 10, lambda row: (row.floating.address if row.floating else "", QUIET)),
    ServiceColumn("link", 9, lambda row: (row.service.link if row.service else "", QUIET)),
    ServiceColumn("last move", 12, _format_last_move),
)


@frozen_dataclass
class _Table:
    """The widths of the names, of the columns that fit and are not empty, of each graph (0: none), and of the gaps."""

    name: int
    columns: dict[ServiceColumn, int]
    graph: int
    gap: int


def list_visible_workloads(
    snapshot: ClusterSnapshot, filter_text: str, order: Measure[ServiceView] | None = None
) -> list[Workload]:
    """Return the table's rows that have every word of the filter in their name, state or nodes, in this order."""
    filter_words = filter_text.lower().split()
    rows = [
        row
        for row in list_workloads(snapshot)
        if all(
            word in " ".join((row.name, name_service(row.name), format_state(row)[0], *row.nodes)) for word in filter_words
        )
    ]
    return sorted(rows, key=lambda row: -(_read_usage(row, order) or 0)) if order else rows


def with_link(workload: Workload, snapshot: ClusterSnapshot) -> Workload:
    """Return the workload with the link that people are shown."""
    view = workload.service
    return replace(workload, service=replace(view, link=find_link(snapshot, view))) if view and view.link else workload


def _rank_column(column: ServiceColumn, rows: Sequence[Workload], frame: Frame) -> tuple[int, int]:
    """The column that sorts the table, and those with the reasons for the rows' marks, get room before their turn."""
    if frame.order and column.measure is frame.order:
        return URGENT_RANK, 0
    has_warning = any(column.cell(row)[1] in (WARNING, WARNING + STRONG, BAD) for row in rows)
    return min(column.rank, URGENT_RANK) if has_warning else column.rank, column.rank


def _lay_out_table(rows: Sequence[Workload], title: str, frame: Frame) -> _Table:
    longest_name = max(measure_text_width(name_service(row.name)) for row in rows)
    name_width = min(max(len(title) - 2, longest_name), max(8, frame.inner_width // 4))
    room = frame.inner_width - 2 - name_width
    widths: dict[ServiceColumn, int] = {}
    graph_count = 0
    ranks = {column: _rank_column(column, rows, frame) for column in COLUMNS}
    for column in sorted(COLUMNS, key=ranks.__getitem__):
        if ranks[column][0] >= GRAPHS_RANK and not graph_count and frame.past.slices:
            wanted = sum(other.measure is not None for other in widths)
            graph_count = wanted if wanted * (LEAST_GRAPH_CELLS + 1) <= room else 0
            room -= graph_count * (LEAST_GRAPH_CELLS + 1)
        longest = max(measure_text_width(column.cell(row)[0]) for row in rows)
        if column.cell in (_format_nodes, _format_successor):
            longest = min(longest, frame.inner_width // 6)
        width = max(len(column.title), column.least, longest)
        if longest and width + LEAST_GAP <= room:
            widths[column] = width
            room -= width + LEAST_GAP
    growth = min(MOST_GRAPH_CELLS - LEAST_GRAPH_CELLS, room // graph_count) if graph_count else 0
    gap = min(MOST_GAP, LEAST_GAP + (room - growth * graph_count) // max(1, len(widths)))
    columns = {column: widths[column] for column in COLUMNS if column in widths}
    return _Table(name_width, columns, LEAST_GRAPH_CELLS + growth if graph_count else 0, gap)


def _draw_heading(title: str, table: _Table, frame: Frame) -> Line:
    """Return the titles of the columns, with the scale of each graph, and an arrow at the column that sorts the table."""
    labels = " " * (table.name + 2 - len(title))
    for column, width in table.columns.items():
        arrow = frame.glyphs.up_down[-1] if frame.order and column.measure is frame.order else ""
        labels += " " * table.gap + frame.fit(arrow + column.title, width, column.align)
        if column.measure and table.graph:
            labels += " " + frame.fit(describe_scale("", column.measure, frame), table.graph, "right")
    return frame.draw_heading(title, labels)


def _find_worst_severity(workload: Workload) -> Severity:
    """Return the worst severity in a service's row: of its state, copy, volume and backup, and of a hindered takeover."""
    severities = [
        workload.severity,
        *(describe(workload)[1] for describe in (describe_copy, describe_fill, describe_backup)),
    ]
    if workload.hindrance:
        severities.append(Severity.WARNING)
    return max(severities, key=list(Severity).index)


def _draw_row(workload: Workload, table: _Table, frame: Frame, height: int) -> list[Line]:
    """Only the graphs reach below the first of the row's lines."""
    severity = _find_worst_severity(workload)
    style: Style = CHOSEN if frame.chosen == row_key(workload.name) else STRONG
    name = frame.fit(name_service(workload.name), table.name)
    pieces = [(f"{frame.glyphs.mark(severity)} ", STATES[severity]), (name, style)]
    lower_lines: list[list[Piece]] = [[(" " * (2 + table.name), PLAIN)] for _ in range(height - 1)]
    for column, width in table.columns.items():
        text, style = column.cell(workload)
        pieces.append((" " * table.gap + frame.fit(text, width, column.align), style))
        for line in lower_lines:
            line.append((" " * (table.gap + width), PLAIN))
        if column.measure and table.graph:
            graph = draw_bars(workload.name, column.measure, frame, table.graph, height)
            for line, bars in zip((pieces, *lower_lines), graph, strict=True):
                line.extend([(" ", PLAIN), bars])
    return [frame.draw_row(*line) for line in (pieces, *lower_lines)]


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the table of services in at most `height` lines, scrolled to the selected row. Hidden rows are counted."""
    rows = [with_link(row, snapshot) for row in list_visible_workloads(snapshot, frame.filter, frame.order)]
    if not rows:
        return []
    title = "services" if snapshot.services else "addresses"
    table = _lay_out_table(rows, title, frame)
    lines = [_draw_heading(title, table, frame)] if height > min(len(rows), 2) else []
    room = height - len(lines)
    if room < len(rows):
        room = max(1, room - 1)
    selected_index = next((index for index, row in enumerate(rows) if row_key(row.name) == frame.chosen), 0)
    first = max(0, selected_index + 1 - room)
    extra_lines = max(0, room - len(rows)) if table.graph else 0
    for index, row in enumerate(rows[first : first + room]):
        lines += _draw_row(row, table, frame, 1 + len(range(index, extra_lines, len(rows))))
    if hidden_rows := [*rows[:first], *rows[first + room :]]:
        problem_count = sum(_find_worst_severity(row) is not Severity.INFO for row in hidden_rows)
        text = f"{len(hidden_rows)} more, " + (f"{problem_count} of them with problems" if problem_count else "healthy")
        lines.append(frame.draw_row((f"{frame.glyphs.up_down} {text}", WARNING if problem_count else QUIET)))
    return lines[:height]


def count_used_lines(snapshot: ClusterSnapshot, frame: Frame, height: int) -> int:
    """Return how many of these lines the table fills. Its rows grow only if they have graphs."""
    rows = [with_link(row, snapshot) for row in list_visible_workloads(snapshot, frame.filter)]
    if not rows:
        return 0
    return height if _lay_out_table(rows, "services", frame).graph else min(height, 1 + len(rows))


def _list_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    """Return the table's useful heights in lines.

    They grow in small steps, so that a long table gets what is left after the other panels. Eight rows are
    the second choice where ten do not fit.
    """
    count = len(list_visible_workloads(snapshot, frame.filter))
    if not count:
        return (0,)
    return *(1 + min(count, rows) for rows in (2, 6, 10, 8)), *range(12, count + 1), count + 1


PANEL = Panel(_draw, _list_heights)
