"""The containers of an app, each with graphs of its CPU and memory."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.console.canvas import Frame, Line, Piece, measure_text_width
from picluster.core.console.palette import PLAIN, QUIET, STRONG
from picluster.core.console.recent_history import CONTAINER_CPU, CONTAINER_MEMORY
from picluster.core.model.snapshot import ServiceView
from picluster.dashboard.panels.graphs import LABEL_CELLS, describe_time_span, draw_labelled_graph
from picluster.dashboard.wording import name_service

MEASURES = (CONTAINER_CPU, CONTAINER_MEMORY)
MAX_GRAPH_HEIGHT = 10


def name_container(view: ServiceView) -> str:
    """Return the container's name within its app, as in the Compose file."""
    return view.name.removeprefix(f"{view.app}-") if view.app else name_service(view.name)


def list_measured(parts: Sequence[ServiceView], frame: Frame) -> list[ServiceView]:
    """Return the containers that have a reading, now or in the graphs' time."""
    return [
        view
        for view in parts
        if any(
            measure.read(view) is not None or frame.past.find_peak(view.name, measure) is not None for measure in MEASURES
        )
    ]


def draw_containers(parts: Sequence[ServiceView], frame: Frame, height: int) -> list[Line]:
    """Return a title and the graphs, as tall as `height` lines allow. If not all fit, the busiest are shown."""
    if not parts or height < 2:
        return []
    shown = sorted(parts, key=lambda view: -(view.cpu_percent or 0))[: height - 1] if len(parts) >= height else parts
    hidden = f", {len(parts) - len(shown)} more not shown" if len(shown) < len(parts) else ""
    lines = [frame.draw_heading("usage", f"   {describe_time_span(frame)}{hidden}")]
    name_width = min(frame.inner_width // 6, max(measure_text_width(name_container(view)) for view in shown)) + 2
    has_gaps = height // len(shown) > 2
    graph_height = min(MAX_GRAPH_HEIGHT, height // len(shown) - 1 if has_gaps else (height - 1) // len(shown))
    size = max(LABEL_CELLS + 1, (frame.inner_width - name_width) // 2), graph_height
    for view in shown:
        lines += [frame.draw_blank_row()] * (has_gaps and view is not shown[0])
        graphs = []
        for measure in MEASURES:
            value = measure.read(view)
            text: Piece = ("?", QUIET) if value is None else (measure.words(value), PLAIN)
            graphs.append(draw_labelled_graph(view.name, measure, measure.title, text, frame, size))
        names = [*[""] * (graph_height - 1), name_container(view)]
        lines += [
            frame.draw_row((frame.fit(name, name_width - 2) + "  ", STRONG), *cpu, *memory)
            for name, cpu, memory in zip(names, *graphs, strict=True)
        ]
    return lines
