"""Lines of a fixed width, made of styled pieces, which all panels draw.

Rich's tables and layouts measure and wrap all cells for each drawing, which takes tens of milliseconds on a Pi. These
panels know their widths and create rich's segments directly, in a millisecond or two.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import field
from typing import Literal

from rich.cells import cell_len, set_cell_size
from rich.console import Console, ConsoleOptions, RenderResult
from rich.segment import Segment
from rich.style import Style

from picluster.core.console.glyphs import UNICODE, Glyphs
from picluster.core.console.palette import CHOSEN, PLAIN, QUIET, STRONG
from picluster.core.console.recent_history import Measure, RecentHistory
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView

Line = list[Segment]
Piece = tuple[str, Style]
Align = Literal["left", "right"]

MARGIN = 1
"""Empty cells at either side."""


def measure_text_width(text: str) -> int:
    """Return how many terminal cells the text takes. Most texts are ASCII, which needs no lookup."""
    return len(text) if text.isascii() else cell_len(text)


@frozen_dataclass
class Frame:
    """The settings for drawing a panel: width, glyphs, history, and the user's selection."""

    width: int
    glyphs: Glyphs = UNICODE
    past: RecentHistory = RecentHistory()
    """Earlier snapshots, for graphs and for the history of addresses."""
    chosen: str = ""
    """The selected node or row, to which the keys apply; empty if there is none."""
    filter: str = ""
    """Words that a node must have to be shown."""
    leds: Mapping[str, Sequence[Piece]] = field(default_factory=dict, hash=False)
    """The LEDs of each node's board, a cell each. A node is missing if its LEDs are not known."""
    order: Measure[ServiceView] | None = None
    """What the services are sorted by, highest first. Without it, those in trouble come first."""

    @property
    def inner_width(self) -> int:
        return max(0, self.width - 2 * MARGIN)

    def fit(self, text: str, width: int, align: Align = "left") -> str:
        """Fit the text into exactly `width` cells: cut it with an ellipsis, between words if possible, or pad it with
        spaces."""
        text = self.glyphs.clean(text)
        text_width = measure_text_width(text)
        if text_width > width:
            return _truncate(text, width, self.glyphs.ellipsis) if width > 0 else ""
        padding = " " * (width - text_width)
        return padding + text if align == "right" else text + padding

    def draw_node_name(self, name: str, width: int) -> Iterable[Piece]:
        """Yield the styled pieces of a node's name in a column of this width, highlighted if the node is selected."""
        text = self.fit(name, width)
        unpadded = text.rstrip()
        yield unpadded, CHOSEN if name == self.chosen else STRONG
        yield text[len(unpadded) :], PLAIN

    def draw_row(self, *pieces: Piece) -> Line:
        """Return one line with these pieces between the margins, cut or padded to the frame's width."""
        segments = [Segment(" " * MARGIN), *(Segment(self.glyphs.clean(text), style) for text, style in pieces if text)]
        free_cells = self.width - sum(measure_text_width(segment.text) for segment in segments)
        if free_cells >= MARGIN:
            return [*segments, Segment(" " * free_cells)]
        cut_line = Segment.adjust_line_length(segments, max(0, self.width - MARGIN))
        return Segment.adjust_line_length(cut_line, self.width)

    def draw_heading(self, title: str, labels: str = "") -> Line:
        """Return a section's first line: its title, then optional labels of columns, with a thin rule in the gaps. `labels`
        is already aligned to the columns."""
        padded_labels = self.fit(labels, max(0, self.inner_width - cell_len(title)))
        label_text = padded_labels.strip()
        start = len(padded_labels) - len(padded_labels.lstrip()) if label_text else 0
        leading_rule = self._draw_rule(start, 1) if label_text else ""
        return self.draw_row(
            (title, STRONG),
            (leading_rule + label_text + self._draw_rule(len(padded_labels) - start - len(label_text), 0), QUIET),
        )

    def _draw_rule(self, cells: int, space_after: int) -> str:
        """Return a horizontal line that fills `cells`, with one space before it and `space_after` spaces after it."""
        return f" {self.glyphs.rule * (cells - 1 - space_after)}{' ' * space_after}" if cells > 2 else " " * cells

    def draw_blank_row(self) -> Line:
        return self.draw_row()

    def wrap(self, text: str, width: int) -> list[str]:
        """Break the text into lines of at most `width` cells, between words if possible."""
        lines: list[str] = []
        current_line = ""
        for word in self.glyphs.clean(text).split():
            joined = f"{current_line} {word}" if current_line else word
            if cell_len(joined) <= width:
                current_line = joined
                continue
            if current_line:
                lines.append(current_line)
            *full_lines, current_line = _split_long_word(word, width)
            lines += full_lines
        return [*lines, current_line] if current_line or not lines else lines


def _truncate(text: str, width: int, ellipsis: str) -> str:
    """Cut the text to `width` cells with an ellipsis: between words, unless more than half of the width would stay
    empty."""
    prefix = set_cell_size(text, width - 1)
    whole_words = prefix if text[len(prefix) : len(prefix) + 1] == " " else prefix.rpartition(" ")[0]
    if 2 * cell_len(whole_words) >= width:
        prefix = whole_words.rstrip(" ,:;·-")
    return prefix + ellipsis + " " * (width - 1 - cell_len(prefix))


def _split_long_word(word: str, width: int) -> list[str]:
    pieces: list[str] = []
    while cell_len(word) > width > 1:
        piece = set_cell_size(word, width).rstrip()
        pieces.append(piece)
        word = word[len(piece) :]
    return [*pieces, word]


@frozen_dataclass
class Panel:
    """A part of the screen: how to draw it, and its useful heights."""

    draw: Callable[[ClusterSnapshot, Frame, int], list[Line]]
    heights: Callable[[ClusterSnapshot, Frame], tuple[int, ...]]
    """Useful numbers of lines, in the order in which they are tried: from the smallest useful one to the full height."""


def combine_panels(*panels: Panel) -> Panel:
    """Combine panels of at most one line each into one panel, without blank lines."""

    def draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
        """Draw one line of each panel, up to `height` lines."""
        return [line for panel in panels for line in panel.draw(snapshot, frame, 1)][:height]

    def list_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
        """Return the useful heights of the combined panel, from one line to the lines of all its panels."""
        return 1, 1, sum(panel.heights(snapshot, frame)[0] for panel in panels)

    return Panel(draw, list_heights)


class RenderableLines:
    """Finished lines as a rich renderable."""

    def __init__(self, lines: Iterable[Sequence[Segment]]) -> None:
        self.lines = tuple(lines)

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        for line in self.lines:
            yield from line
            yield Segment.line()
