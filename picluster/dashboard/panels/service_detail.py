"""The page of one service or floating address: its state and data, its last exit, its usage, its address, and its events."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from rich.style import Style

from picluster.core.conditions.workloads import Workload
from picluster.core.console.canvas import Frame, Line, Piece, measure_text_width
from picluster.core.console.palette import BAD, GOOD, PLAIN, QUIET, STRONG, WARNING
from picluster.core.console.recent_history import CONTAINER_CPU, CONTAINER_MEMORY
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.amounts import format_duration
from picluster.core.texts.exits import describe_last_exit
from picluster.core.texts.links import describe_taken_name
from picluster.dashboard.panels import addresses, events
from picluster.dashboard.panels.graphs import LABEL_CELLS, describe_time_span, draw_labelled_graph
from picluster.dashboard.panels.services import COLUMNS, format_state, with_link
from picluster.dashboard.wording import name_service

MEASURES = (CONTAINER_CPU, CONTAINER_MEMORY)
MAX_GRAPH_HEIGHT = 10
TERM_CELLS = 10
DATA_TERMS = {"copy": "age of copy", "volume": "volume fill", "backup": "last backup", "writes": "writes"}
LINES_FOR_EVENTS = 5
AIRY_LINES = 30
"""The height from which blank lines part the sections."""

Fact = tuple[str, str, Style]


def draw_service_page(
    workload: Workload, last_lines: Sequence[str], snapshot: ClusterSnapshot, frame: Frame, height: int
) -> list[Line]:
    """The facts come first. Then the last lines before an exit, one line for each container, the address and a few events
    get their room in turn, and the graphs grow into the rest."""
    parts = [view for view in snapshot.services if view.app_name == workload.name] if workload.service else []
    measured = list_measured(parts, frame)
    gap = [frame.draw_blank_row()] * (height >= AIRY_LINES)
    lines = [frame.draw_heading(name_service(workload.name))]
    for term, text, style in _list_facts(with_link(workload, snapshot), parts, snapshot):
        for number, part in enumerate(frame.wrap(text, max(8, frame.inner_width - TERM_CELLS - 1))):
            lines.append(frame.draw_row((frame.fit("" if number else term, TERM_CELLS) + " ", STRONG), (part, style)))
    usage_height = len(gap) + 1 + len(measured) if measured else 0
    if log := _draw_last_lines(workload, last_lines, frame, max(4, height - len(lines) - len(gap) - usage_height)):
        lines += [*gap, *log]
    address: list[Line] = []
    if workload.floating is not None:
        only_address = replace(snapshot, addresses=(workload.floating,))
        address = [*gap, *addresses.PANEL.draw(only_address, frame, addresses.PANEL.heights(only_address, frame)[-1])]
    usage_height = max(usage_height, height - len(lines) - len(address) - len(gap) - LINES_FOR_EVENTS)
    if usage := draw_containers(measured, frame, min(usage_height, height - len(lines)) - len(gap)):
        lines += [*gap, *usage]
    lines += address if len(lines) + len(gap) + 2 <= height else []
    if (events_height := height - len(lines) - len(gap)) > 1:
        lines += [*gap, *events.draw_events_about(snapshot, workload.name, frame, events_height)]
    return lines[:height]


def _draw_last_lines(workload: Workload, last_lines: Sequence[str], frame: Frame, height: int) -> list[Line]:
    """Return a title and the end of the log before the last exit, in at most `height` lines."""
    ending = workload.service.last_exit if workload.service else None
    if ending is None or not last_lines:
        return []
    width = max(8, frame.inner_width)
    texts = [text for line in last_lines for text in ([line] if len(line) <= width else frame.wrap(line, width))]
    heading = frame.draw_heading(f"last lines of {name_service(ending.service)} before it exited")
    return [heading, *(frame.draw_row((text, PLAIN)) for text in texts[1 - height :])]


def _list_facts(workload: Workload, parts: Sequence[ServiceView], snapshot: ClusterSnapshot) -> Iterator[Fact]:
    """Yield (label, text, style) for each fact on a service's page."""
    state, style = format_state(workload)
    place = f" on {', '.join(workload.nodes)}" if workload.nodes else ""
    yield "state", state + place + (f" for {format_duration(workload.for_s)}" if workload.for_s else ""), style
    if name_service(workload.name) != workload.name:
        yield "name", f"{workload.name}, in commands", QUIET
    for part in parts:
        yield from _list_troubles(part, f"{name_container(part)} " if parts[1:] else "")
    if workload.service and workload.service.link:
        yield "link", workload.service.link, PLAIN
    for local in snapshot.local_names:
        if local.taken_by and local.app == workload.name:
            yield "link", describe_taken_name(local), WARNING
    if workload.is_running:
        verdict = workload.succession.verdict
        successor = f"to {workload.successor}{f'; {verdict.text}' if verdict else ''}"
        yield ("failover", successor, GOOD) if workload.successor else ("failover", f"none: {workload.hindrance}", WARNING)
    cells = {DATA_TERMS[column.title]: column.cell(workload) for column in COLUMNS if column.title in DATA_TERMS}
    if data := ", ".join(f"{term} {text}" for term, (text, _) in cells.items() if text):
        yield "data", data, next((style for _, style in cells.values() if style in (WARNING, BAD)), PLAIN)


def _list_troubles(part: ServiceView, prefix: str) -> Iterator[Fact]:
    """Yield a container's last exit, and each node's report on it that says more than the app's state."""
    if part.last_exit:
        yield (
            "last exit",
            prefix + describe_last_exit(part.last_exit, part.restarts),
            WARNING if part.recent_crash else PLAIN,
        )
    usual_states = (ServiceState.RUNNING, ServiceState.STOPPED) if part.run is RunMode.ONCE else (ServiceState.RUNNING,)
    for report in part.nodes:
        if report.note or report.state not in usual_states:
            since = f" for {format_duration(report.for_s)}" if report.for_s else ""
            note = f": {report.note}" if report.note else ""
            yield (
                f"on {report.node}",
                f"{prefix}{report.state.value}{since}{note}",
                BAD if report.state.is_trouble else PLAIN,
            )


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
        if has_gaps and view is not shown[0]:
            lines.append(frame.draw_blank_row())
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
