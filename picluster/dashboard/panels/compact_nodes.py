"""Shows more nodes than lines: several on each line, with lamp, name and state only; the rest is counted.

They are sorted down the columns, as in `ls`, so that the arrow down selects the next one, as in the table.
"""

from __future__ import annotations

from collections.abc import Sequence

from rich.cells import cell_len

from picluster.core.console.canvas import Frame, Line, Piece
from picluster.core.console.palette import QUIET
from picluster.core.model.snapshot import NodeState
from picluster.dashboard.panels.node_rows import NodeRow, measure_leds_width
from picluster.dashboard.summary_sentence import describe_state_counts
from picluster.lights.lamp_glyphs import name_state, word_style

GAP = 2
STATE_CELLS = max(len(name_state(state)) for state in NodeState)
NAME_CELLS_AT_MOST = 12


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
    return min(max(cell_len(entry.node.name) for entry in entries), NAME_CELLS_AT_MOST)


def _count_nodes_per_line(entries: Sequence[NodeRow], frame: Frame) -> int:
    """Return how many nodes fit side by side on a line; at least one."""
    return max(
        1,
        (frame.inner_width + GAP) // (measure_leds_width(frame) + 1 + _measure_name_width(entries) + 1 + STATE_CELLS + GAP),
    )


def _draw_line(entries: Sequence[NodeRow], name_width: int, frame: Frame) -> Line:
    pieces: list[Piece] = []
    for entry in entries:
        node = entry.node
        state_text = frame.fit(name_state(node.state), STATE_CELLS + GAP)
        pieces += [
            *entry.draw_leds(frame, measure_leds_width(frame)),
            *frame.draw_node_name(node.name, name_width),
            (f" {state_text}", word_style(node.state)),
        ]
    return frame.draw_row(*pieces)
