"""The progress of each node while a controller changes it: steps, present step, and time.

    ● pi1  ━━━━━━━━━━━━ 20/20  done                                    6.1 s
    ○ pi2  ━━━━━━╸───── 11/20  package nftables  unpacking …           4.8 s
    ✕ pi3                      no answer on 192.168.1.23 port 22        6.0 s

It is drawn below the terminal's earlier output, and removed at the end, when the table of results follows.
"""

from __future__ import annotations

import math

from rich.console import Console

from picluster.core.console.canvas import Frame, Line, Piece
from picluster.core.console.live_lines import LiveProgressLines
from picluster.core.console.palette import BAD, FILLING, GOOD, PLAIN, QUIET, STRONG
from picluster.provision.nodes.progress import ProgressKind
from picluster.provision.nodes.progress_table import ProgressRow, ProgressTable

BAR_CELLS = 12
TIME_CELLS = 9


class ProgressView(LiveProgressLines):
    """The live display of a progress table, which is redrawn in place."""

    def __init__(self, table: ProgressTable, console: Console | None = None) -> None:
        super().__init__(lambda frame: [*render_progress_rows(table, frame), *_render_waiting_line(table, frame)], console)


def render_progress_rows(table: ProgressTable, frame: Frame) -> list[Line]:
    name_width = max((len(name) for name in table.rows), default=0)
    has_bars = any(row.of for row in table.rows.values())
    return [_render_row(row, frame, name_width, table.now_s(), has_bars=has_bars) for row in table.rows.values()]


def _render_waiting_line(table: ProgressTable, frame: Frame) -> list[Line]:
    """Return the line `waiting for the cluster` if all nodes have finished, and otherwise no line. The display is drawn only
    while there is work, which may go on after the nodes' steps."""
    if any(row.is_running for row in table.rows.values()) or not table.rows:
        return []
    took_s = table.now_s() - min(row.began_s for row in table.rows.values())
    return [frame.draw_row((f"{frame.glyphs.dot} ", FILLING), (f"waiting for the cluster, {took_s:.0f} s so far", PLAIN))]


def _render_row(row: ProgressRow, frame: Frame, name_width: int, now_s: float, *, has_bars: bool) -> Line:
    bar = _render_bar(row, frame) if has_bars else ()
    used_width = 2 + name_width + 2 + sum(len(text) for text, _ in bar)
    width = max(0, frame.inner_width - used_width - TIME_CELLS)
    activity, note = _describe_activity(row)
    if row.due_s > now_s:
        note = f"{math.ceil(row.due_s - now_s)} s left"
    status_text = f"{activity}  {note}" if note and activity else activity or note
    if row.kind is ProgressKind.FAILED:
        style = BAD
    elif row.is_running:
        style = PLAIN
    else:
        style = QUIET
    elapsed = (frame.fit(f"{row.elapsed_s(now_s):.1f} s", TIME_CELLS, "right"), QUIET)
    return frame.draw_row(
        _render_status_symbol(row, frame),
        (f"{row.node:<{name_width}}  ", STRONG),
        *bar,
        (frame.fit(status_text, width), style),
        elapsed,
    )


def _render_status_symbol(row: ProgressRow, frame: Frame) -> Piece:
    glyphs = frame.glyphs
    if row.kind is ProgressKind.FAILED:
        return f"{glyphs.bad} ", BAD
    return (f"{glyphs.voter_alive} ", GOOD) if not row.is_running else (f"{glyphs.dot} ", FILLING)


def _render_bar(row: ProgressRow, frame: Frame) -> tuple[Piece, ...]:
    """Return a node's progress bar and step count. Without counted steps it is blank, so that the texts stay aligned."""
    if not row.of:
        return ((" " * (BAR_CELLS + 9), PLAIN),)
    empty = frame.glyphs.bar[0]
    full = frame.glyphs.bar[-1]
    filled = BAR_CELLS * row.done // row.of
    count = f" {row.done}/{row.of}"
    return (full * filled, FILLING), (empty * (BAR_CELLS - filled), QUIET), (f"{count:<9}", QUIET)


def _describe_activity(row: ProgressRow) -> tuple[str, str]:
    """Return what a node is doing, and a detail. For a failed node, there is only the first line of the error as the
    detail."""
    if row.kind is ProgressKind.FAILED:
        return "", row.note.partition("\n")[0]
    return (row.doing, row.note) if row.is_running else ("done", "")
