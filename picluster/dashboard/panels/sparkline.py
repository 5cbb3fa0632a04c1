"""A graph of a reading over the last minutes, in one line: ▁▁▂▃▂▁▁▅▂▁.

Gaps are times without readings. A reading above the scale extends it, for all nodes.
"""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.console.canvas import Frame
from picluster.core.console.recent_history import Measure


def draw_sparkline(node: str, measure: Measure, frame: Frame, width: int) -> str:
    """Return a one-line graph of a node's measure over the last minutes, exactly `width` cells wide."""
    return draw_chart(node, measure, frame, width, 1)[0]


def draw_chart(node: str, measure: Measure, frame: Frame, width: int, rows: int) -> list[str]:
    """Return a bar graph of a node's measure over the last minutes, as `rows` lines from top to bottom.

    All nodes share one scale.
    """
    glyphs = frame.glyphs.course
    low = measure.low
    span = max(measure.high, frame.past.find_cluster_peak(measure)) - low
    readings = frame.past.compute_series(node, measure, width)
    levels = [None if value is None else _scale_to_level((value - low) / span, len(glyphs) * rows) for value in readings]
    return ["".join(_choose_glyph(level, row * len(glyphs), glyphs) for level in levels) for row in reversed(range(rows))]


def _choose_glyph(level: int | None, floor: int, glyphs: Sequence[str]) -> str:
    return " " if level is None or level < floor else glyphs[min(len(glyphs) - 1, level - floor)]


def _scale_to_level(share: float, level_count: int) -> int:
    """Convert a share from 0 to 1 into a level from 0 to `level_count - 1`, clamping what lies outside."""
    return max(0, min(level_count - 1, int(share * level_count)))
