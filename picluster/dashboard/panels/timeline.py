"""The timeline: which node answered at each floating address, with the gaps.

    timeline ─ last 48 s ───────────────────────────────────────────
    web  pi1 ━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━ ✕ 0.14 s  pi3 ━━━━━━━━━

Each period gets room for its label, so that a gap of milliseconds can be seen. The rest of the line is to scale.
"""

from __future__ import annotations

from itertools import accumulate, pairwise

from rich.style import Style

from picluster.core.console.canvas import Frame, Line, Panel, Piece, measure_text_width
from picluster.core.console.palette import BAD, FILLING, NAME, PLAIN, QUIET, STRONG, WARNING
from picluster.core.console.timelines import KEPT_NS, NOBODY, Period, Timeline
from picluster.core.measures import NS_PER_S
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.amounts import format_duration
from picluster.core.texts.services import format_gap

MOST_ROWS = 4
LEAST_NAME_CELLS = 6
"""With this width, the timeline starts in the same column as the texts after `client`."""
DEMO_ADDRESS = "web"


def _list_timelines(snapshot: ClusterSnapshot, frame: Frame) -> list[tuple[str, Timeline]]:
    """Return the addresses that had a gap, the latest first, or else the first one. The demo's client's comes before all.

    An address whose services were all stopped on purpose is left out.
    """
    stopped = {view.address for view in snapshot.services} - {view.address for view in snapshot.services if not view.stopped}
    names = [floating.name for floating in snapshot.addresses if floating.name not in stopped]
    timelines = {name: timeline for name in names if (timeline := frame.past.timelines.get(name))}
    changed = [name for name, timeline in timelines.items() if _has_changed(timeline)]
    changed.sort(key=lambda name: -timelines[name][-1].start_ns // NS_PER_S)
    first = [DEMO_ADDRESS] if snapshot.client and DEMO_ADDRESS in timelines else []
    return [(name, timelines[name]) for name in dict.fromkeys([*first, *changed] or list(timelines)[:1])]


def _has_changed(timeline: Timeline) -> bool:
    """Tell whether the timeline has a gap or more than one node."""
    nodes = {period.node for period in timeline} - {None}
    return NOBODY in nodes or len(nodes) > 1


def _format_period(period: Period, since_ns: int, frame: Frame, *, is_last: bool) -> tuple[Piece, Piece]:
    """Return a period's label, and the symbol that fills the rest of it. Only a gap that still lasts is red."""
    glyphs = frame.glyphs
    if period.node is None:
        return ("?" if period.start_ns > since_ns else "", QUIET), (" ", PLAIN)
    if period.node != NOBODY:
        return (f"{frame.fit(period.node, 12).rstrip()} ", NAME), (glyphs.bar[-1], FILLING)
    style: Style = BAD if is_last else WARNING + STRONG
    text = "down" if is_last else "gap" if period.gap_ms is None else format_gap(period.gap_ms)
    return (f"{glyphs.bad} {text} ", style), (glyphs.dot, style)


def _draw_periods(timeline: Timeline, since_ns: int, width: int, frame: Frame) -> list[Piece]:
    """Return the periods since `since_ns` in `width` cells. The oldest are left out if their labels do not fit."""
    if timeline[0].start_ns > since_ns + 2 * NS_PER_S:
        timeline = (Period(since_ns, None), *timeline)
    formats = [_format_period(period, since_ns, frame, is_last=period is timeline[-1]) for period in timeline]
    least_widths = [
        measure_text_width(label) + 1 + bool(period.node) for period, ((label, _), _) in zip(timeline, formats, strict=True)
    ]
    first = next((index for index in range(len(timeline)) if sum(least_widths[index:]) <= width), len(timeline) - 1)
    spare_cells = max(0, width - sum(least_widths[first:]))
    times_ns = [*accumulate((since_ns, *(period.start_ns for period in timeline[first + 1 :]), frame.past.at_ns), max)]
    edges = [spare_cells * (at_ns - since_ns) // max(1, times_ns[-1] - since_ns) for at_ns in times_ns[:-1]]
    pieces: list[Piece] = []
    for index, (left, right) in enumerate(pairwise([*edges, spare_cells]), first):
        label, (symbol, style) = formats[index]
        pieces += [label, (symbol * (right - left + bool(timeline[index].node)), style), (" ", PLAIN)]
    return pieces


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return a line for each address that fits, below a title if there is room for both."""
    timelines = _list_timelines(snapshot, frame)
    if not timelines or not height:
        return []
    has_title = height > min(len(timelines), 2)
    shown = timelines[: height - has_title]
    now_ns = frame.past.at_ns
    since_ns = max(now_ns - KEPT_NS, min(timeline[0].start_ns for _, timeline in shown))
    name_width = min(max(LEAST_NAME_CELLS, *(measure_text_width(name) for name, _ in shown)), frame.inner_width // 4)
    lines = [
        frame.draw_row(
            (frame.fit(name, name_width) + "  ", STRONG),
            *_draw_periods(timeline, since_ns, frame.inner_width - name_width - 1, frame),
        )
        for name, timeline in shown
    ]
    hidden = f", {len(timelines) - len(shown)} more not shown" if len(shown) < len(timelines) else ""
    title = frame.draw_heading(
        "timeline", f"   who answered in the last {format_duration((now_ns - since_ns) / NS_PER_S)}{hidden}"
    )
    return [title, *lines] if has_title else lines


def _list_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    """A timeline without a gap gets only lines that the other panels do not need, except in the demo."""
    timelines = _list_timelines(snapshot, frame)
    if not timelines:
        return (0,)
    if snapshot.client is None and not _has_changed(timelines[0][1]):
        return 0, 0, 0, 0, 2
    count = min(len(timelines), MOST_ROWS)
    return 1, 2, 2, 1 + min(count, 2), 1 + count


PANEL = Panel(_draw, _list_heights)
