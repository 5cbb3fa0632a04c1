"""The table of services, with a row for each floating address that has none. Rows with trouble come first."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from rich.style import Style

from picluster.core.conditions.rehearsals import Proof
from picluster.core.conditions.workloads import Workload, list_workloads
from picluster.core.console.canvas import Align, Frame, Line, Panel, Piece, measure_text_width
from picluster.core.console.palette import CHOSEN, GOOD, NAME, PLAIN, QUIET, SEVERITIES, STATES, STRONG, WARNING
from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import MEGABYTE
from picluster.core.model.events import Severity
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.amounts import format_duration
from picluster.core.texts.moves import describe_cause, describe_move_time
from picluster.core.texts.service_data import Cell, describe_backup, describe_copy, describe_fill
from picluster.dashboard.navigation import row_key

LEAST_GAP = 2
MOST_GAP = 5


@frozen_dataclass
class ServiceColumn:
    title: str
    rank: int
    """Columns with lower ranks are shown first."""
    cell: Callable[[Workload], Piece]
    align: Align = "left"
    least: int = 0
    """The column's smallest width, so that the table does not move when a time gets longer."""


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
            (f"{workload.successor} tried", GOOD)
            if verdict.proof is Proof.TRIED
            else (f"{workload.successor} untried", PLAIN)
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


def _format_memory(workload: Workload) -> Piece:
    """Return the cell with the memory that the service uses; empty if that is unknown."""
    used_mb = workload.service.memory_mb if workload.service else None
    return format_size(used_mb * MEGABYTE) if used_mb else "", PLAIN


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
    ServiceColumn("state", 2, lambda row: (row.state, PLAIN if row.is_running else SEVERITIES[row.severity]), least=8),
    ServiceColumn("on", 0, _format_nodes),
    ServiceColumn("for", 3, lambda row: ("" if row.for_s is None else format_duration(row.for_s), PLAIN), "right", 6),
    ServiceColumn("successor", 1, _format_successor),
    ServiceColumn("copy", 4, _style_by_severity(describe_copy), "right", 6),
    ServiceColumn("volume", 5, _style_by_severity(describe_fill), "right"),
    ServiceColumn("backup", 6, _style_by_severity(describe_backup), "right"),
    ServiceColumn("memory", 7, _format_memory, "right"),
    ServiceColumn("writes", 8, _format_writes, "right"),
    ServiceColumn("address", 8, lambda row: (row.floating.address if row.floating else "", QUIET)),
    ServiceColumn("link", 9, lambda row: (row.service.link if row.service else "", QUIET)),
    ServiceColumn("last move", 10, _format_last_move),
)


def list_visible_workloads(snapshot: ClusterSnapshot, filter_text: str) -> list[Workload]:
    """Return the table's rows that have every word of the filter in their name, state or nodes."""
    filter_words = filter_text.lower().split()
    return [
        row
        for row in list_workloads(snapshot)
        if all(word in " ".join((row.name, row.state, *row.nodes)) for word in filter_words)
    ]


def _lay_out_table(rows: Sequence[Workload], title: str, frame: Frame) -> tuple[int, dict[ServiceColumn, int], int]:
    """Return the width of the names, the widths of the columns that fit and are not empty, and the gap between columns."""
    name_width = min(max(len(title) - 2, *(measure_text_width(row.name) for row in rows)), max(8, frame.inner_width // 4))
    room = frame.inner_width - 2 - name_width
    widths = {}
    for column in sorted(COLUMNS, key=lambda column: column.rank):
        longest = max(measure_text_width(column.cell(row)[0]) for row in rows)
        width = max(len(column.title), column.least, min(longest, frame.inner_width // 6) if column.rank < 2 else longest)
        if longest and width + LEAST_GAP <= room:
            widths[column] = width
            room -= width + LEAST_GAP
    gap = min(MOST_GAP, LEAST_GAP + room // max(1, len(widths)))
    return name_width, {column: widths[column] for column in COLUMNS if column in widths}, gap


def _find_worst_severity(workload: Workload) -> Severity:
    """Return the worst severity in a service's row: of its state, copy, volume and backup, and of a hindered takeover."""
    severities = [
        workload.severity,
        *(describe(workload)[1] for describe in (describe_copy, describe_fill, describe_backup)),
    ]
    if workload.hindrance:
        severities.append(Severity.WARNING)
    return max(severities, key=list(Severity).index)


def _draw_row(workload: Workload, name_width: int, widths: dict[ServiceColumn, int], gap: int, frame: Frame) -> Line:
    severity = _find_worst_severity(workload)
    style: Style = CHOSEN if frame.chosen == row_key(workload.name) else STRONG
    pieces = [(f"{frame.glyphs.mark(severity)} ", STATES[severity]), (frame.fit(workload.name, name_width), style)]
    for column, width in widths.items():
        text, style = column.cell(workload)
        pieces.append((" " * gap + frame.fit(text, width, column.align), style))
    return frame.draw_row(*pieces)


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the table of services in at most `height` lines, scrolled to the selected row. Hidden rows are counted."""
    rows = list_visible_workloads(snapshot, frame.filter)
    if not rows:
        return []
    title = "services" if snapshot.services else "addresses"
    name_width, widths, gap = _lay_out_table(rows, title, frame)
    labels = "".join(" " * gap + frame.fit(column.title, width, column.align) for column, width in widths.items())
    lines = [frame.draw_heading(title, " " * (name_width + 2 - len(title)) + labels)] if height > min(len(rows), 2) else []
    room = height - len(lines)
    if room < len(rows):
        room = max(1, room - 1)
    selected_index = next((index for index, row in enumerate(rows) if row_key(row.name) == frame.chosen), 0)
    first = max(0, selected_index + 1 - room)
    lines += [_draw_row(row, name_width, widths, gap, frame) for row in rows[first : first + room]]
    if hidden_rows := [*rows[:first], *rows[first + room :]]:
        problem_count = sum(_find_worst_severity(row) is not Severity.INFO for row in hidden_rows)
        text = f"{len(hidden_rows)} more, " + (f"{problem_count} of them with problems" if problem_count else "healthy")
        lines.append(frame.draw_row((f"{frame.glyphs.up_down} {text}", WARNING if problem_count else QUIET)))
    return lines[:height]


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
