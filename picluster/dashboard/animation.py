"""A series of dashboard screens as one looping SVG, for pages that allow pictures but no scripts.

Each distinct line is stored once, with the times at which it is visible (SMIL `animate`). A viewer that does not animate
shows the last screen.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from html import escape

from rich.cells import cell_len
from rich.style import Style

from picluster.core.console.canvas import Line
from picluster.core.frozen import frozen_dataclass
from picluster.dashboard.export import FONTS, THEME

CELL_WIDTH = 9
CELL_HEIGHT = 20
MARGIN = 14
BASELINE = 15
PHRASE = re.compile(r"\S+(?: \S+)*")
"""Words with single spaces between them. Each phrase is placed by its column, so alignment does not depend on the font."""


@frozen_dataclass
class Frame:
    """One screen of the animation, and the time at which it appears."""

    at_s: float
    lines: Sequence[Line]


def render_animated_svg(frames: Sequence[Frame], duration_s: float, columns: int, title: str) -> str:
    """Return an SVG that shows each frame until the next one, and starts again after `duration_s`.

    `columns` is the width in terminal cells. `title` becomes the SVG's title element, and is not drawn.
    """
    frames_by_markup: dict[str, set[int]] = {}
    for number, frame in enumerate(frames):
        for row, line in enumerate(frame.lines):
            if markup := "".join(_render_line(line, row)):
                frames_by_markup.setdefault(markup, set()).add(number)
    width = columns * CELL_WIDTH + 2 * MARGIN
    height = max(len(frame.lines) for frame in frames) * CELL_HEIGHT + 2 * MARGIN
    elements = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" font-family="{FONTS}" font-size="15">',
        f"<title>{escape(title)}</title>",
        f'<rect width="{width}" height="{height}" rx="8" fill="{THEME.background_color.hex}"/>',
        *(_animate_visibility(markup, numbers, frames, duration_s) for markup, numbers in frames_by_markup.items()),
        "</svg>\n",
    ]
    return "\n".join(elements)


def _animate_visibility(markup: str, frame_numbers: set[int], frames: Sequence[Frame], duration_s: float) -> str:
    """Return the SVG markup, wrapped in an animation that shows it only during the frames with these numbers.

    `frame_numbers` are indexes into `frames`, and `duration_s` is the length of one loop. Markup whose visibility never
    changes is returned unwrapped.
    """
    states = ["visible" if number in frame_numbers else "hidden" for number in range(len(frames))]
    changes = [number for number, state in enumerate(states) if number == 0 or state != states[number - 1]]
    if len(changes) == 1:
        return markup
    values = ";".join(states[number] for number in changes)
    times = ";".join(f"{frames[number].at_s / duration_s if number else 0:.4f}" for number in changes)
    return (
        f'<g visibility="{states[-1]}"><animate attributeName="visibility" calcMode="discrete" values="{values}" '
        f'keyTimes="{times}" dur="{duration_s:.1f}s" repeatCount="indefinite"/>{markup}</g>'
    )


def _render_line(line: Line, row: int) -> Iterator[str]:
    """Yield the SVG elements for one terminal line in this row: its coloured backgrounds and its text."""
    left = MARGIN
    top = MARGIN + row * CELL_HEIGHT
    for segment in line:
        style = segment.style or Style.null()
        width = segment.cell_length * CELL_WIDTH
        colour = style.color.get_truecolor(THEME) if style.color else THEME.foreground_color
        background = style.bgcolor.get_truecolor(THEME, foreground=False) if style.bgcolor else THEME.background_color
        if style.reverse:
            colour, background = background, colour
        if background != THEME.background_color:
            yield f'<rect x="{left}" y="{top}" width="{width}" height="{CELL_HEIGHT}" fill="{background.hex}"/>'
        attributes = (
            f'fill="{colour.hex}"' + (' font-weight="bold"' if style.bold else "") + (' opacity=".6"' if style.dim else "")
        )
        for phrase in PHRASE.finditer(segment.text):
            x = left + cell_len(segment.text[: phrase.start()]) * CELL_WIDTH
            length = cell_len(phrase[0]) * CELL_WIDTH
            yield f'<text x="{x}" y="{top + BASELINE}" textLength="{length}" {attributes}>{escape(phrase[0])}</text>'
        left += width
