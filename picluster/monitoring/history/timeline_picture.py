"""The history of all floating addresses as an SVG: the lines of `timeline`, to scale, with the times of each span.

An outage is a red mark over all holders, with a minimum width so that it stays visible.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from html import escape

from picluster.core.measures import US_PER_S
from picluster.core.texts.amounts import format_milliseconds
from picluster.monitoring.history.availability import Availability
from picluster.monitoring.history.holders import Span, State
from picluster.monitoring.history.svg_frame import WIDTH, build_svg_document, svg_text
from picluster.monitoring.history.timeline import choose_time_ticks, list_holders, summarise_availability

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
