"""A graph of a reading over the last minutes, in one line: ▁▁▂▃▂▁▁▅▂▁.

Gaps are times without readings. A reading above the scale extends it, for all nodes.
"""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.console.canvas import Frame
from picluster.core.console.recent_history import Measure


def course(node: str, measure: Measure, frame: Frame, cells: int) -> str:
    """The graph in exactly so many cells."""
    return chart(node, measure, frame, cells, 1)[0]


def chart(node: str, measure: Measure, frame: Frame, cells: int, rows: int) -> list[str]:
    """The graph in `rows` lines, from top to bottom."""
    steps = frame.glyphs.course
    low = measure.low
    span = max(measure.high, frame.past.highest(measure)) - low
    readings = frame.past.course(node, measure, cells)
    levels = [None if value is None else _step((value - low) / span, len(steps) * rows) for value in readings]
    return ["".join(_cell(level, row * len(steps), steps) for level in levels) for row in reversed(range(rows))]


def _cell(level: int | None, floor: int, steps: Sequence[str]) -> str:
    """The character in the line that begins at the level `floor`."""
    return " " if level is None or level < floor else steps[min(len(steps) - 1, level - floor)]


def _step(share: float, steps: int) -> int:
    return max(0, min(steps - 1, int(share * steps)))
