"""The panel of the latest events, the oldest first."""

from __future__ import annotations

import re
from collections.abc import Sequence

from rich.cells import cell_len

from picluster.core.console.canvas import Frame, Line, Panel
from picluster.core.console.palette import PLAIN, QUIET, SEVERITIES
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot, EventView, Health, NodeState
from picluster.core.units import DAY_S

FRESH_S = 60.0
UNWELL = frozenset({NodeState.SILENT, NodeState.NO_QUORUM, NodeState.DEGRADED})
LINES_AT_MOST = 3
"""The most lines for one event, so that others fit."""


def _is_over(event: EventView, snapshot: ClusterSnapshot) -> bool:
    """Whether the event is older than `FRESH_S`, and the nodes and addresses that it names are healthy again."""
    if _age_s(event.clock, snapshot.clock) < FRESH_S:
        return False
    unwell = [node.name for node in snapshot.nodes if node.state in UNWELL]
    unwell += [floating.name for floating in snapshot.addresses if floating.holder is None]
    names = [*(node.name for node in snapshot.nodes), *(floating.name for floating in snapshot.addresses)]
    about = [name for name in names if _names(event.text, name)]
    return not any(name in unwell for name in about) if about else snapshot.health is Health.HEALTHY


def _age_s(then: str, now: str) -> float:
    """The time between two times of day, less than a day apart; 0 if one cannot be parsed, or is slightly in the future."""
    try:
        age_s = (_seconds(now) - _seconds(then)) % DAY_S
    except ValueError:
        return 0.0
    return 0.0 if age_s > DAY_S - FRESH_S else age_s


def _seconds(clock: str) -> float:
    hours, minutes, seconds = clock.split(":")
    return int(hours) * 3_600 + int(minutes) * 60 + float(seconds)


def _names(text: str, name: str) -> bool:
    return re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", text) is not None


def _event(event: EventView, frame: Frame, *, over: bool = False) -> list[Line]:
    glyphs = frame.glyphs
    mark = {Severity.INFO: glyphs.dot, Severity.WARNING: glyphs.attention, Severity.BAD: glyphs.bad}[event.severity]
    indent = cell_len(event.clock) + 4
    texts = frame.wrap(event.text, max(8, frame.inner - indent))
    if len(texts) > LINES_AT_MOST:
        rest = " ".join(texts[LINES_AT_MOST - 1 :])
        texts = [*texts[: LINES_AT_MOST - 1], frame.fit(rest, max(8, frame.inner - indent))]
    style = QUIET if over and event.severity is not Severity.INFO else SEVERITIES[event.severity]
    first = frame.row((f"{event.clock}  ", QUIET), (f"{mark} ", style if style is not PLAIN else QUIET), (texts[0], style))
    return [first, *(frame.row((" " * indent, PLAIN), (text, style)) for text in texts[1:])]


def _latest(events: Sequence[EventView], snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """As many events as fit, below a title. Resolved ones are dimmed."""
    lines: list[Line] = []
    for event in reversed(events):
        drawn = _event(event, frame, over=_is_over(event, snapshot))
        if len(drawn) + len(lines) + 1 > height:
            break
        lines = [*drawn, *lines]
    if not events:
        lines = [frame.row(("no events since the dashboard was started", QUIET))]
    return [frame.rule("events"), *lines][:height]


def about(snapshot: ClusterSnapshot, name: str, frame: Frame, height: int) -> list[Line]:
    """The events that name this node, service or app."""
    names = (name, *(service.name for service in snapshot.services if service.app == name))
    events = [event for event in snapshot.events if any(_names(event.text, word) for word in names)]
    return _latest(events, snapshot, frame, height)


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    return _latest(snapshot.events, snapshot, frame, height)


def _heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    # A tall screen shows some dozens; wrapping the events of a whole day for each drawing would be slow.
    latest = snapshot.events[-60:]
    everything = 1 + max(1, sum(len(_event(event, frame)) for event in latest))
    return *(min(lines, everything) for lines in (2, 3, 4, 6)), everything


PANEL = Panel(_draw, _heights)
