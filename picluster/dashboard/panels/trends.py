"""The panel of graphs: the last minutes of every node side by side, as high as the screen allows.

              temperature           load                  ping
    pi1  46 °C ▁▁▂▂▂▃▃▂▂▂▂  17 % ▁▂▁▁▁▁▅█▃▁▁  0.4 ms ▁▁▁▁▁▁▁▁▁▁▁

All graphs of one kind have one scale, so nodes can be compared.
"""

from __future__ import annotations

from collections.abc import Sequence

from rich.cells import cell_len

from picluster.core.console.canvas import Frame, Line, Panel, Piece
from picluster.core.console.palette import PLAIN, STRONG
from picluster.core.console.recent_history import LOAD, RECEIVED, SENT, TEMPERATURE, TRIP, Measure
from picluster.core.model.snapshot import ClusterSnapshot, NodeView
from picluster.dashboard.panels.graphs import LEAST_GRAPH_CELLS, SCALE_CELLS, describe_time_span, draw_graph

BASIC_MEASURES = (TEMPERATURE, LOAD, TRIP)
WIDE_SCREEN_MEASURES = (*BASIC_MEASURES, RECEIVED, SENT)
"""The graphs on a wide screen."""
VALUE_CELLS = 8
GAP = 2
MAX_GRAPH_HEIGHT = 8
"""The most lines of one graph."""
AFTER_OTHERS = (0,) * 6
"""Heights of 0 for the first rounds in which lines are shared out, so that the other panels grow first."""


def _list_nodes_with_history(snapshot: ClusterSnapshot, frame: Frame) -> list[NodeView]:
    """Return the nodes for which temperature, load or ping was recorded in the last minutes."""
    nodes = (
        node
        for node in snapshot.nodes
        if any(frame.past.find_peak(node.name, measure) is not None for measure in BASIC_MEASURES)
    )
    return list(nodes) if frame.past.slices else []


def _lay_out_graphs(nodes: list[NodeView], frame: Frame) -> tuple[int, int, Sequence[Measure[NodeView]]]:
    """Return the width of the names, the width of each graph (0 if none fits), and the measures to show."""
    name_width = min(16, max(cell_len(node.name) for node in nodes)) + GAP
    recorded_measures = [
        measure
        for measure in WIDE_SCREEN_MEASURES
        if any(frame.past.find_peak(node.name, measure) is not None for node in nodes)
    ]
    for measures in (recorded_measures, [measure for measure in recorded_measures if measure in BASIC_MEASURES]):
        room = (frame.inner_width - name_width) // len(measures) - VALUE_CELLS - 1 - GAP
        is_basic = all(measure in BASIC_MEASURES for measure in measures)
        if room >= LEAST_GRAPH_CELLS + (0 if is_basic else SCALE_CELLS):
            return name_width, room, measures
    return name_width, 0, BASIC_MEASURES


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return each node's graphs of the last minutes side by side, in at most `height` lines; no lines if they do not
    fit."""
    nodes = _list_nodes_with_history(snapshot, frame)
    rows = min(MAX_GRAPH_HEIGHT, (height - 1) // len(nodes)) if nodes else 0
    if rows < 1:
        return []
    name_width, graph_width, measures = _lay_out_graphs(nodes, frame)
    titles = "".join(frame.fit(measure.title, VALUE_CELLS + 1 + graph_width + GAP) for measure in measures)
    title = describe_time_span(frame)
    lines = [frame.draw_heading(title, " " * max(1, name_width + VALUE_CELLS - len(title)) + titles.rstrip())]
    for node in nodes:
        charts = {measure: draw_graph(node.name, measure, frame, graph_width, rows) for measure in measures}
        for row in range(rows):
            is_last_row = row == rows - 1
            pieces: list[Piece] = [(frame.fit(node.name if is_last_row else "", name_width), STRONG)]
            for measure, chart_lines in charts.items():
                pieces.append(
                    (frame.fit(_format_value(node, measure) if is_last_row else "", VALUE_CELLS, "right") + " ", PLAIN)
                )
                pieces += [*chart_lines[row], (" " * GAP, PLAIN)]
            lines.append(frame.draw_row(*pieces))
    return lines


def _format_value(node: NodeView, measure: Measure[NodeView]) -> str:
    value = measure.read(node)
    return "" if value is None else measure.words(value)


def _list_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    """Return the panel's useful heights: 0 until the other panels have grown, then one to three lines for each node."""
    nodes = _list_nodes_with_history(snapshot, frame)
    if not nodes or not _lay_out_graphs(nodes, frame)[1]:
        return (0,)
    return *AFTER_OTHERS, *(1 + rows * len(nodes) for rows in range(1, MAX_GRAPH_HEIGHT + 1))


PANEL = Panel(_draw, _list_heights)
