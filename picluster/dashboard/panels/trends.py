"""The panel of graphs: the last minutes of every node side by side, as high as the screen allows.

              temperature           load                  round trip
    pi1  46 °C ▁▁▂▂▂▃▃▂▂▂▂  17 % ▁▂▁▁▁▁▅█▃▁▁  0.4 ms ▁▁▁▁▁▁▁▁▁▁▁

All graphs of one kind have one scale, so nodes can be compared.
"""

from __future__ import annotations

from collections.abc import Sequence

from rich.cells import cell_len

from picluster.core.console.canvas import Frame, Line, Panel, Piece
from picluster.core.console.palette import PLAIN, QUIET, STRONG
from picluster.core.console.recent_history import LOAD, RECEIVED, SENT, TEMPERATURE, TRIP, Measure
from picluster.core.model.snapshot import ClusterSnapshot, NodeView
from picluster.dashboard.panels.sparkline import chart

SHOWN = (TEMPERATURE, LOAD, TRIP)
WIDE = (*SHOWN, RECEIVED, SENT)
"""The graphs on a wide screen."""
VALUE_CELLS = 8
GAP = 2
WIDTHS = (60, 30, 20, 15, 12, 10)
"""The widths of a graph: numbers of equal parts of five minutes."""
HIGHEST = 3
"""The most lines of one graph."""
AFTER_OTHERS = (0,) * 6


def _nodes(snapshot: ClusterSnapshot, frame: Frame) -> list[NodeView]:
    """The nodes with readings."""
    known = (node for node in snapshot.nodes if any(frame.past.peak(node.name, measure) is not None for measure in SHOWN))
    return list(known) if frame.past.slices else []


def _widths(nodes: list[NodeView], frame: Frame) -> tuple[int, int, Sequence[Measure]]:
    """The widths of the names and of a graph (0 if none fits), and the measures that are shown."""
    name = min(16, max(cell_len(node.name) for node in nodes)) + GAP
    known = [measure for measure in WIDE if any(frame.past.peak(node.name, measure) is not None for node in nodes)]
    for shown in (known, [measure for measure in known if measure in SHOWN]):
        room = (frame.inner - name) // len(shown) - VALUE_CELLS - 1 - GAP
        cells = next((cells for cells in WIDTHS if cells <= room), 0)
        if cells:
            return name, cells, shown
    return name, 0, SHOWN


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    nodes = _nodes(snapshot, frame)
    rows = min(HIGHEST, (height - 1) // len(nodes)) if nodes else 0
    if rows < 1:
        return []
    name, cells, shown = _widths(nodes, frame)
    titles = "".join(frame.fit(measure.title, VALUE_CELLS + 1 + cells + GAP) for measure in shown)
    title = "trends"
    lines = [frame.rule(title, " " * max(1, name + VALUE_CELLS - len(title)) + titles.rstrip())]
    for node in nodes:
        charts = {measure: chart(node.name, measure, frame, cells, rows) for measure in shown}
        for row in range(rows):
            last = row == rows - 1
            pieces: list[Piece] = [(frame.fit(node.name if last else "", name), STRONG)]
            for measure, drawn in charts.items():
                pieces.append((frame.fit(_value(node, measure) if last else "", VALUE_CELLS, "right") + " ", PLAIN))
                pieces.append((drawn[row] + " " * GAP, QUIET))
            lines.append(frame.row(*pieces))
    return lines


def _value(node: NodeView, measure: Measure) -> str:
    value = measure.read(node)
    return "" if value is None else measure.words(value)


def _heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    nodes = _nodes(snapshot, frame)
    if not nodes or not _widths(nodes, frame)[1]:
        return (0,)
    return *AFTER_OTHERS, *(1 + rows * len(nodes) for rows in range(1, HIGHEST + 1))


PANEL = Panel(_draw, _heights)
