"""The progress of a job: what each node does, how far it is, and how much faster than one node alone.

● pi1  4 of 4   31 done  holiday.mov 12 s, garden.mov 8 s, cat.mov 3 s, …
● pi2  2 of 4   29 done  beach.mov 9 s, snow.mov 1 s                                     hot: 81 °C
✕ pi3            7 done  no answer
━━━━━━━━━━━━━━━────────────────── 87 of 200  3 min, about 4 min left  5.8 times as fast as one
"""

from __future__ import annotations

from rich.console import Console

from picluster.core.console.canvas import Frame, Line, Piece
from picluster.core.console.live_lines import LiveProgressLines
from picluster.core.console.palette import BAD, FILLING, GOOD, PLAIN, QUIET, STRONG, WARNING
from picluster.core.texts.amounts import format_duration
from picluster.jobs.commands.spread_progress import JobProgress, NodeProgress, View
from picluster.jobs.slots import CONNECTING

BAR_CELLS = 32


def render_progress(state: JobProgress, frame: Frame) -> list[Line]:
    """Return a line for each node, and a progress bar for the whole job."""
    name_width = max((len(node.name) for node in state.nodes), default=0)
    empty = frame.glyphs.bar[0]
    full = frame.glyphs.bar[-1]
    filled = BAR_CELLS * min(state.done, state.total) // max(1, state.total)
    bar: tuple[Piece, ...] = (full * filled, FILLING), (empty * (BAR_CELLS - filled), QUIET)
    count = f" {state.done} of {state.total}  "
    return [
        *(_render_node(node, frame, name_width) for node in state.nodes),
        frame.draw_row(*bar, (count, STRONG), (state.summary, QUIET)),
    ]


def _render_node(node: NodeProgress, frame: Frame, name_width: int) -> Line:
    sign = (f"{frame.glyphs.voter_alive} ", GOOD) if node.slots else (f"{frame.glyphs.bad} ", BAD)
    if node.note == CONNECTING:
        sign = (f"{frame.glyphs.dot} ", QUIET)
    busy = f"{len(node.running)} of {node.slots}" if node.slots else ""
    head = f"{busy:<8} {node.done:>4} done  "
    note = f"  {node.note}" if node.slots and node.note else ""
    room = max(0, frame.inner_width - 2 - name_width - 2 - len(head) - len(note))
    activity = (
        ", ".join(f"{label} {format_duration(running_s)}" for label, running_s in node.running) if node.slots else node.note
    )
    idle_style = QUIET if node.note == CONNECTING else BAD
    activity_cell = (frame.fit(activity, room), PLAIN if node.slots else idle_style)
    return frame.draw_row(sign, (f"{node.name:<{name_width}}  ", STRONG), (head, QUIET), activity_cell, (note, WARNING))


class LiveView(View):
    """Lines that are redrawn in place."""

    def __init__(self, console: Console | None = None) -> None:
        self._state: JobProgress | None = None
        self._lines = LiveProgressLines(lambda frame: render_progress(self._state, frame) if self._state else [], console)

    def show(self, state: JobProgress) -> None:
        self._state = state
        self._lines.draw()

    def leave(self) -> None:
        """Remove the progress lines from the terminal until the next `show`, so that other output can follow."""
        self._lines.erase()
