"""Computes the output that updates a terminal from the lines that it shows to new ones.

It sends only changed cells, positioned by ECMA-48 CUP, within one "synchronized update" (mode 2026; other terminals ignore
it). So the screen is not cleared and does not flicker, and a quiet cluster needs only a few hundred bytes a second on a
slow connection.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from rich.cells import cell_len
from rich.color import ColorSystem
from rich.console import Console
from rich.segment import Segment
from rich.style import Style

from picluster.core.console.canvas import Line

BEGIN_UPDATE = "\x1b[?2026h"
END_UPDATE = "\x1b[?2026l"
NEAR_CELLS = 8
"""Up to so many unchanged cells between two changes are sent too: moving the cursor would take as many bytes."""
_COLOR_SYSTEMS = {
    "standard": ColorSystem.STANDARD,
    "256": ColorSystem.EIGHT_BIT,
    "truecolor": ColorSystem.TRUECOLOR,
}
Cell = tuple[str, Style | None]


class DiffRenderer:
    """Stores the lines that the terminal shows."""

    def __init__(self, color_system: ColorSystem | None, *, colours: bool = True) -> None:
        self._color_system = color_system
        self._colours = colours
        self._shown_lines: list[Line] = []

    @classmethod
    def for_this_terminal(cls) -> DiffRenderer:
        """Create a renderer with the colours that rich detects from TERM, COLORTERM and NO_COLOR (no-color.org)."""
        console = Console(force_terminal=True)
        return cls(_COLOR_SYSTEMS.get(console.color_system or ""), colours=not console.no_color)

    def forget(self) -> None:
        """Forget what the terminal shows, so that the next drawing sends everything. Call this after it was cleared or
        resized."""
        self._shown_lines = []

    def paint(self, lines: list[Line]) -> str:
        """Return the output that makes the terminal show these lines, and remember them. Return "" if nothing has
        changed."""
        old_lines = self._shown_lines
        self._shown_lines = lines
        if len(old_lines) != len(lines):
            screen = "".join(f"\x1b[{row};1H{self._render_line(line)}" for row, line in enumerate(lines, 1))
            return f"{BEGIN_UPDATE}\x1b[0m\x1b[2J{screen}{END_UPDATE}"
        parts = [
            part
            for row, (old, new) in enumerate(zip(old_lines, lines, strict=True), 1)
            if old != new
            for part in self._render_row_changes(row, _split_into_cells(old), _split_into_cells(new))
        ]
        return f"{BEGIN_UPDATE}{''.join(parts)}{END_UPDATE}" if parts else ""

    def _render_row_changes(self, row: int, old: Sequence[Cell], new: Sequence[Cell]) -> Iterator[str]:
        """Yield the cursor moves and text that change one row from its old cells to the new ones."""
        if len(old) != len(new):  # some character is wider than one cell
            yield f"\x1b[{row};1H{self._render_line([Segment(*cell) for cell in new])}"
            return
        for start, end in _find_changed_ranges([old_cell != new_cell for old_cell, new_cell in zip(old, new, strict=True)]):
            column = 1 + cell_len("".join(text for text, _ in new[:start]))
            yield f"\x1b[{row};{column}H{self._render_line(Segment.simplify(Segment(*cell) for cell in new[start:end]))}"

    def _render_line(self, line: Iterable[Segment]) -> str:
        """Return the segments as text with the terminal's escape codes for their styles."""
        pieces = line if self._colours else Segment.remove_color(line)
        return "".join(self._apply_style(text, style) for text, style, _ in pieces)

    def _apply_style(self, text: str, style: Style | None) -> str:
        return style.render(text, color_system=self._color_system) if style else text


def _split_into_cells(line: Line) -> list[Cell]:
    """Split a line into characters, each with its style. Combining characters stay with the one before."""
    cells: list[Cell] = []
    for text, style, _ in line:
        if text.isascii():
            cells += [(character, style) for character in text]
            continue
        for character in text:
            if cells and cell_len(character) == 0:
                cells[-1] = (cells[-1][0] + character, cells[-1][1])
            else:
                cells.append((character, style))
    return cells


def _find_changed_ranges(differs: Sequence[bool]) -> Iterator[tuple[int, int]]:
    """Yield start and end of each run of changed cells. Runs that are close together are merged.

    `differs` tells for each cell whether it has changed. The end is exclusive.
    """
    start = -1
    end = -1
    for index, different in enumerate(differs):
        if not different:
            continue
        if start >= 0 and index - end > NEAR_CELLS:
            yield start, end
            start = index
        start = index if start < 0 else start
        end = index + 1
    if start >= 0:
        yield start, end
