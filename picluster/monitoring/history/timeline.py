"""The history of a floating address as text and as SVG: a line for each holder, and one for outages.

    pi1      ━━━━━━━━━━━━━━━━━━╸       ━━━━━━━━━━
    pi2                        ━━━━━━━━
    nobody                    ✕       ✕
             |Thu 10        |Fri 11        |Sat 12

The text needs no colour, so it also works in a pipe. An outage of 150 ms would be a millionth of a line for a week; so each
outage has a mark, however short it was. In the picture, that is a red mark over all holders, with a minimum width.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence
from html import escape
from itertools import count

from picluster.core.console.glyphs import UNICODE, Glyphs
from picluster.core.measures import DAY_S, US_PER_S
from picluster.core.texts.amounts import format_milliseconds
from picluster.monitoring.history.availability import Availability, format_availability
from picluster.monitoring.history.holders import Span, State
from picluster.monitoring.history.svg_frame import WIDTH, build_svg_document, svg_text

INDENT = "  "
NOBODY = "nobody"
UNKNOWN = "unknown"
DATE = "%d %b"
STEPS = (
    *((seconds, "%H:%M:%S") for seconds in (1, 5, 15, 30)),
    *((minutes * 60, "%H:%M") for minutes in (1, 5, 15, 30, 60, 180, 360, 720)),
    *((days * DAY_S, DATE) for days in (1, 2, 7, 14, 30, 90, 365)),
)
"""The possible distances of time marks, with their formats."""
LEFT = 110
RIGHT = WIDTH - 30
# The heights of an address's parts: its text, each holder, the time marks, and the space after it.
TITLE = 44
ROW = 22
FOOT = 22
GAP = 14
MIN_BAR_WIDTH = 2.0
MAX_TICKS = 9
STYLE = """\
.held { fill: #1a7f5a }
.dark { fill: #cf222e }
.unknown { fill: #8c959f; opacity: 0.25 }
@media (prefers-color-scheme: dark) {
.held { fill: #3fb68b }
.dark { fill: #ff6a69 }
}"""


def draw_timeline(availability: Availability, width: int, glyphs: Glyphs = UNICODE) -> list[str]:
    """Return the timeline as lines of `width` columns: a row for each holder, for outages and for unknown time, and a scale.
    Blank rows are left out, and there are no lines without spans."""
    spans = availability.spans
    if not spans:
        return []
    rows = [(name, State.HELD, (glyphs.bar[-2], glyphs.bar[-1])) for name in list_holders(spans)]
    rows += [(NOBODY, State.DARK, (glyphs.bad, glyphs.bad)), (UNKNOWN, State.UNKNOWN, (" ", "?"))]
    label_width = max(len(name) for name, _, _ in rows) + 2
    cells = max(10, width - len(INDENT) - label_width)
    lines = []
    for name, state, marks in rows:
        row = _draw_row([span for span in spans if span.state is state and span.holder in ("", name)], spans, cells, marks)
        if row.strip():
            lines.append(f"{INDENT}{name:<{label_width}}{row}".rstrip())
    return [*lines, INDENT + " " * label_width + _draw_time_axis(spans, cells)]


def summarise_availability(availability: Availability) -> Iterator[str]:
    """Yield lines for people about the availability, the outages, the moves and each holder's share."""
    outages = availability.outages
    worst = availability.longest_outage
    ratio = availability.ratio
    if ratio is None:
        yield "there are no records of its holders"
        return
    known_us = availability.total_us(State.HELD) + availability.total_us(State.DARK)
    unknown_us = availability.total_us(State.UNKNOWN)
    unknown_note = f"; another {_format_duration(unknown_us)} has no records" if unknown_us >= US_PER_S else ""
    yield f"available {format_availability(ratio)} of {_format_duration(known_us)}{unknown_note}"
    if worst is not None:
        dark_us = availability.total_us(State.DARK)
        count = "once" if len(outages) == 1 else f"{len(outages)} times"
        when = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(worst.start_us / US_PER_S))
        totals = (
            ""
            if len(outages) == 1
            else f", {_format_duration(dark_us)} in total, median {_format_duration(availability.median_outage_us)}"
        )
        yield f"unavailable {count}{totals}, longest {_format_duration(worst.length_us)}, on {when}"
    if availability.moves:
        causes = ", ".join(f"{cause} {count}" for cause, count in availability.moves.items())
        yield f"moved {sum(availability.moves.values())}×: {causes}"
    held_us = availability.total_us(State.HELD)
    if held_us:
        shares = (
            f"{name} {_format_duration(part_us)} ({part_us / held_us:.0%})" for name, part_us in availability.holders.items()
        )
        yield f"held by {', '.join(shares)}"


def list_holders(spans: Sequence[Span]) -> list[str]:
    """Return the names of the holders, in the order of their first span."""
    return list(dict.fromkeys(span.holder for span in spans if span.holder))


def choose_time_ticks(since_us: int, until_us: int, max_ticks: int) -> list[tuple[int, str]]:
    """Return up to about `max_ticks` round local times in the period for a time axis, as microseconds and a label."""
    length_s = (until_us - since_us) / US_PER_S
    step_s, time_format = next((step for step in STEPS if length_s / step[0] <= max_ticks), STEPS[-1])
    year, month, day = time.localtime(since_us / US_PER_S)[:3]
    labelled_times = []
    for seconds in count(0, step_s):
        # Computed by the calendar, since a day may have 23 hours.
        days, rest = divmod(seconds, DAY_S)
        at_us = round(time.mktime((year, month, day + days, rest // 3_600, rest // 60 % 60, rest % 60, 0, 0, -1)) * US_PER_S)
        if at_us >= until_us:
            break
        if at_us >= since_us:
            clock = time.localtime(at_us / US_PER_S)
            labelled_times.append((at_us, time.strftime(DATE if clock[3:6] == (0, 0, 0) else time_format, clock)))
    return labelled_times


def _draw_row(marked_spans: Iterable[Span], all_spans: Sequence[Span], cells: int, marks: tuple[str, str]) -> str:
    """Draw one row of the timeline, with `marked_spans` placed in the period that `all_spans` cover. `marks` are the two
    characters for cells that the spans touch; other cells are blank.

    A cell has the second mark if the spans fill at least half of it, and the first if they fill less.
    """
    since_us = all_spans[0].start_us
    length_us = all_spans[-1].end_us - all_spans[0].start_us
    filled = [0.0] * cells
    for span in marked_spans:
        start = (span.start_us - since_us) * cells / length_us
        end = (span.end_us - since_us) * cells / length_us
        for cell in range(int(start), min(cells, int(end) + 1)):
            filled[cell] += max(0.0, min(end, cell + 1) - max(start, cell))
    return "".join(" " if part <= 0 else marks[part >= 0.5] for part in filled)


def _draw_time_axis(spans: Sequence[Span], cells: int) -> str:
    """Return the line with time labels that stands below the timeline. `cells` is its width in characters; labels that do
    not fit are left out."""
    since_us = spans[0].start_us
    until_us = spans[-1].end_us
    line = ""
    for at_us, label in choose_time_ticks(since_us, until_us, cells // 12):
        column = (at_us - since_us) * cells // (until_us - since_us)
        if column >= len(line) and column + len(label) < cells:
            line = f"{line:<{column}}|{label} "
    return line.rstrip()


def _format_duration(length_us: float) -> str:
    return format_milliseconds(length_us / 1_000)


def draw_timelines_svg(availabilities: Sequence[Availability]) -> str:
    lines: list[str] = []
    top = 0
    for availability in availabilities:
        lines += _draw_address(availability, top)
        top += TITLE + ROW * max(1, len(list_holders(availability.spans))) + FOOT + GAP
    names = " and ".join(availability.address for availability in availabilities)
    return build_svg_document(f"The holders of {names}, and the outages", max(top, TITLE), lines, STYLE)


def _draw_address(availability: Availability, top: int) -> Iterator[str]:
    spans = availability.spans
    headline, *details = summarise_availability(availability)
    yield svg_text(16, top + 22, availability.address, "title")
    yield svg_text(LEFT, top + 22, headline, "title")
    yield svg_text(LEFT, top + 38, "; ".join(details[:1]), "faint")
    if not spans:
        return
    holders = list_holders(spans)
    rows_top = top + TITLE
    bottom = top + TITLE + ROW * max(1, len(holders))
    scale = (RIGHT - LEFT) / (spans[-1].end_us - spans[0].start_us)
    for at_us, label in choose_time_ticks(spans[0].start_us, spans[-1].end_us, MAX_TICKS):
        x = LEFT + (at_us - spans[0].start_us) * scale
        yield f'<line class="grid" x1="{x:.1f}" y1="{rows_top}" x2="{x:.1f}" y2="{bottom + 4}"/>'
        yield svg_text(x, bottom + 17, label, "faint", anchor="middle")
    for number, holder in enumerate(holders):
        yield svg_text(16, rows_top + ROW * number + 15, holder)
    # Outages are drawn last, so that no bar hides them.
    for span in sorted(spans, key=lambda span: span.state is State.DARK):
        x = LEFT + (span.start_us - spans[0].start_us) * scale
        row = holders.index(span.holder) if span.holder else None
        yield _draw_span(
            span, x, span.length_us * scale, (rows_top, bottom) if row is None else (rows_top + ROW * row + 4, 0)
        )


def _draw_span(span: Span, x: float, length: float, top_and_bottom: tuple[int, int]) -> str:
    """Return the SVG rectangle for one span, with a tooltip. A bottom of 0 makes it a bar within one holder's row."""
    top, bottom = top_and_bottom
    height = bottom - top if bottom else ROW - 8
    state_text = f"held by {span.holder}" if span.holder else span.state.value
    began = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(span.start_us / US_PER_S))
    tooltip = f"{state_text} for {format_milliseconds(span.length_us / 1_000)} from {began}"
    box = f'x="{x:.1f}" y="{top}" width="{max(MIN_BAR_WIDTH, length):.1f}" height="{height}"'
    return f'<rect class="{span.state.value}" {box}><title>{escape(tooltip)}</title></rect>'
