"""The panel of the latest events, the oldest first."""

from __future__ import annotations

import re
from collections.abc import Sequence

from rich.cells import cell_len
from rich.style import Style

from picluster.core.console.canvas import Frame, Line, Panel
from picluster.core.console.palette import PLAIN, QUIET, SEVERITIES, WARNING
from picluster.core.measures import DAY_S
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot, EventView, Health, NodeState
from picluster.dashboard.wording import name_services_in

FRESH_S = 60.0
UNHEALTHY_STATES = frozenset({NodeState.SILENT, NodeState.NO_QUORUM, NodeState.DEGRADED})
LINES_AT_MOST = 3
"""The most lines for one event, so that others fit."""


def _is_resolved(event: EventView, snapshot: ClusterSnapshot) -> bool:
    """Return whether the nodes and addresses that the event names are healthy again.

    If it names none, the whole cluster has to be healthy.
    """
    unhealthy_names = [node.name for node in snapshot.nodes if node.state in UNHEALTHY_STATES]
    unhealthy_names += [floating.name for floating in snapshot.addresses if floating.holder is None]
    names = [*(node.name for node in snapshot.nodes), *(floating.name for floating in snapshot.addresses)]
    mentioned_names = [name for name in names if _mentions(event.text, name)]
    return (
        not any(name in unhealthy_names for name in mentioned_names)
        if mentioned_names
        else snapshot.health is Health.HEALTHY
    )


def _compute_age_s(then: str, now: str) -> float:
    """Return the seconds between two times of day that are less than a day apart.

    The result is 0 if one cannot be parsed, or if `then` is slightly in the future. If `then` is further ahead of `now`, it
    counts as yesterday's.
    """
    try:
        age_s = (_parse_time_of_day(now) - _parse_time_of_day(then)) % DAY_S
    except ValueError:
        return 0.0
    return 0.0 if age_s > DAY_S - FRESH_S else age_s


def _parse_time_of_day(clock: str) -> float:
    """Return the seconds since midnight for `HH:MM:SS`. Raises ValueError."""
    hours, minutes, seconds = clock.split(":")
    return int(hours) * 3_600 + int(minutes) * 60 + float(seconds)


def _mentions(text: str, name: str) -> bool:
    """Return whether the text has `name` as a whole word."""
    return re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", text) is not None


def _choose_style(event: EventView, snapshot: ClusterSnapshot) -> Style:
    """A problem that is over is not red. It stays amber for `FRESH_S`, since the user may just have turned round."""
    if event.severity is Severity.INFO or not _is_resolved(event, snapshot):
        return SEVERITIES[event.severity]
    return WARNING if _compute_age_s(event.clock, snapshot.clock) < FRESH_S else QUIET


def _draw_event(event: EventView, frame: Frame, most_lines: int = LINES_AT_MOST, style: Style = PLAIN) -> list[Line]:
    """Return up to `most_lines` lines with an event's time, severity mark and text."""
    glyphs = frame.glyphs
    mark = {Severity.INFO: glyphs.dot, Severity.WARNING: glyphs.attention, Severity.BAD: glyphs.bad}[event.severity]
    indent = cell_len(event.clock) + 4
    texts = frame.wrap(name_services_in(event.text), max(8, frame.inner_width - indent))
    if len(texts) > most_lines:
        rest = " ".join(texts[most_lines - 1 :])
        texts = [*texts[: most_lines - 1], frame.fit(rest, max(8, frame.inner_width - indent))]
    first_line = frame.draw_row(
        (f"{event.clock}  ", QUIET), (f"{mark} ", style if style is not PLAIN else QUIET), (texts[0], style)
    )
    return [first_line, *(frame.draw_row((" " * indent, PLAIN), (text, style)) for text in texts[1:])]


def _draw_latest_events(events: Sequence[EventView], snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return a title and as many of the latest events as fit into `height` lines, the oldest first. Resolved ones are
    dimmed."""
    lines: list[Line] = []
    most_lines = max(1, min(LINES_AT_MOST, height - 1))
    for event in reversed(events):
        event_lines = _draw_event(event, frame, most_lines, _choose_style(event, snapshot))
        if len(event_lines) + len(lines) + 1 > height:
            break
        lines = [*event_lines, *lines]
    if not events:
        lines = [frame.draw_row(("no events since the dashboard was started", QUIET))]
    return [frame.draw_heading("events"), *lines][:height]


def draw_events_about(snapshot: ClusterSnapshot, name: str, frame: Frame, height: int) -> list[Line]:
    """Return at most `height` lines with the latest events that mention this node, service or app."""
    names = (name, *(service.name for service in snapshot.services if service.app == name))
    events = [event for event in snapshot.events if any(_mentions(event.text, word) for word in names)]
    return _draw_latest_events(events, snapshot, frame, height)


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    return _draw_latest_events(snapshot.events, snapshot, frame, height)


def _list_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    """Return the panel's useful heights in lines, from one event up to the last 60."""
    # A tall screen shows some dozens; wrapping the events of a whole day for each drawing would be slow.
    latest = snapshot.events[-60:]
    full_height = 1 + max(1, sum(len(_draw_event(event, frame)) for event in latest))
    return *(min(lines, full_height) for lines in (2, 3, 4, 6)), full_height


PANEL = Panel(_draw, _list_heights)
