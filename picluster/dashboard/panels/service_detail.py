"""The page of one service or floating address: its state on each node, its data, its address, and its events."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from rich.style import Style

from picluster.core.conditions.workloads import Workload
from picluster.core.console.canvas import Frame, Line
from picluster.core.console.palette import BAD, GOOD, PLAIN, STRONG, WARNING
from picluster.core.measures import MEGABYTE
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.amounts import format_duration
from picluster.dashboard.panels import addresses, events
from picluster.dashboard.panels.services import COLUMNS

TERM_CELLS = 12
TERMS = {"copy": "age of copy", "volume": "volume fill", "backup": "last backup", "memory": "memory", "link": "link"}
TERMS |= {"writes": "writes"}


def draw_service_page(workload: Workload, snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    lines = [frame.draw_heading(workload.name)]
    parts = [view for view in snapshot.services if workload.name in (view.app, view.name)] if workload.service else []
    for term, text, style in _list_facts(workload, parts):
        for number, wrapped_text in enumerate(frame.wrap(text, max(8, frame.inner_width - TERM_CELLS - 1))):
            lines.append(
                frame.draw_row((frame.fit("" if number else term, TERM_CELLS) + " ", STRONG), (wrapped_text, style))
            )
    if workload.floating is not None:
        address_snapshot = replace(snapshot, addresses=(workload.floating,))
        lines += [
            frame.draw_blank_row(),
            *addresses.PANEL.draw(address_snapshot, frame, addresses.PANEL.heights(address_snapshot, frame)[-1]),
        ]
    events_height = height - len(lines) - 1
    return (
        [*lines, frame.draw_blank_row(), *events.draw_events_about(snapshot, workload.name, frame, events_height)]
        if events_height > 1
        else lines[:height]
    )


def _list_facts(workload: Workload, parts: Sequence[ServiceView]) -> Iterator[tuple[str, str, Style]]:
    """Yield (label, text, style) for each fact on a service's page: state, successor, data, and its state on each node."""
    yield "state", workload.state, PLAIN
    if workload.is_running:
        yield "successor", workload.successor or f"none: {workload.hindrance}", GOOD if workload.successor else WARNING
    verdict = workload.succession.verdict
    if verdict and workload.successor:
        yield "rehearsal", verdict.text, PLAIN
    for column in COLUMNS:
        text, style = column.cell(workload)
        if text and column.title in TERMS:
            yield TERMS[column.title], text, style
    for part in parts:
        if len(parts) > 1:
            memory = f", {format_size(part.memory_mb * MEGABYTE)}" if part.memory_mb else ""
            yield "container", f"{part.name}{memory}", STRONG
        for report in part.nodes:
            since = f" for {format_duration(report.for_s)}" if report.for_s else ""
            note = f": {report.note}" if report.note else ""
            yield f"on {report.node}", f"{report.state.value}{since}{note}", BAD if report.state.is_trouble else PLAIN
