"""Graphs of a reading over the last minutes, each with the colour of its kind and its scale.

    load        ▂▅    100 %
     17 % ▁▁▂▃▂▁██▂▁  0

Gaps are times without readings. A reading above the scale extends it.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

from rich.style import Style

from picluster.core.console import recent_history
from picluster.core.console.canvas import Frame, Piece
from picluster.core.console.palette import CPU_GRAPH, FILLING, MEMORY_GRAPH, PLAIN, QUIET, TEMPERATURE_GRAPH
from picluster.core.console.recent_history import SLICE_NS, Measure
from picluster.core.measures import NS_PER_S
from picluster.core.texts.amounts import format_duration

LABEL_CELLS = 15
SCALE_CELLS = 9
LEAST_GRAPH_CELLS = 8
ROUND_NUMBERS = (1, 1.5, 2, 3, 4, 5, 6, 8, 10)
COLOURS: dict[Measure[Any], Style] = {
    **dict.fromkeys((recent_history.LOAD, recent_history.JOBS), CPU_GRAPH),
    **dict.fromkeys((recent_history.APP_CPU, recent_history.CONTAINER_CPU), CPU_GRAPH),
    **dict.fromkeys((recent_history.APP_MEMORY, recent_history.CONTAINER_MEMORY), MEMORY_GRAPH),
    recent_history.MEMORY: MEMORY_GRAPH,
    recent_history.TEMPERATURE: TEMPERATURE_GRAPH,
}


def describe_time_span(frame: Frame) -> str:
    """Return the time that all graphs span, such as `last 40 s`."""
    return f"last {format_duration(frame.past.slice_count * SLICE_NS / NS_PER_S)}"


def find_top(name: str, measure: Measure[Any], frame: Frame) -> float:
    """Return the top of a graph's scale. Nodes share one, and so do apps; each container has its own."""
    is_own = measure in (recent_history.CONTAINER_CPU, recent_history.CONTAINER_MEMORY)
    peak = (frame.past.find_peak(name, measure) or 0) if is_own else frame.past.find_cluster_peak(measure)
    if peak <= measure.high:
        return measure.high
    magnitude = 10.0 ** math.floor(math.log10(peak))
    return next(number * magnitude for number in ROUND_NUMBERS if number * magnitude >= peak)


def describe_scale(name: str, measure: Measure[Any], frame: Frame) -> str:
    """Return the scale of a graph of one line, such as `0–100 %`."""
    return f"{measure.low:g}–{measure.words(find_top(name, measure, frame))}"


def draw_sparkline(name: str, measure: Measure[Any], frame: Frame, width: int) -> Piece:
    """Return a graph of one line without its scale, exactly `width` cells wide."""
    return draw_bars(name, measure, frame, width, 1)[0]


def draw_graph(name: str, measure: Measure[Any], frame: Frame, width: int, height: int) -> list[list[Piece]]:
    """Return a graph's lines from top to bottom, `width` cells wide with the scale on their right, if that fits."""
    if width < LEAST_GRAPH_CELLS + SCALE_CELLS:
        return [[bars] for bars in draw_bars(name, measure, frame, width, height)]
    marks = [describe_scale(name, measure, frame)]
    if height > 1:
        marks = [measure.words(find_top(name, measure, frame)), *[""] * (height - 2), f"{measure.low:g}"]
    scale_width = max(SCALE_CELLS, len(marks[0]) + 1)
    rows = draw_bars(name, measure, frame, width - scale_width, height)
    return [[bars, (frame.fit(f" {mark}", scale_width), QUIET)] for bars, mark in zip(rows, marks, strict=True)]


def draw_labelled_graph(
    name: str, measure: Measure[Any], title: str, value: Piece, frame: Frame, size: tuple[int, int]
) -> list[list[Piece]]:
    """Return a graph with its title and present value on the left. `size` is the width and the height of all that."""
    width, height = size
    label = [(frame.fit(title, 7), COLOURS.get(measure, FILLING)), (frame.fit(value[0], 7, "right") + " ", value[1])]
    *upper_rows, last_row = draw_graph(name, measure, frame, width - LABEL_CELLS, height)
    return [*([(" " * LABEL_CELLS, PLAIN), *row] for row in upper_rows), [*label, *last_row]]


def draw_bars(name: str, measure: Measure[Any], frame: Frame, width: int, height: int) -> list[Piece]:
    """Return a graph's lines from top to bottom without its scale, exactly `width` cells wide."""
    glyphs = frame.glyphs.course
    span = find_top(name, measure, frame) - measure.low
    readings = frame.past.compute_series(name, measure, width)
    level_count = len(glyphs) * height
    levels = [None if value is None else _scale_to_level((value - measure.low) / span, level_count) for value in readings]
    return [
        ("".join(_choose_glyph(level, row * len(glyphs), glyphs) for level in levels), COLOURS.get(measure, FILLING))
        for row in reversed(range(height))
    ]


def _choose_glyph(level: int | None, floor: int, glyphs: Sequence[str]) -> str:
    return " " if level is None or level < floor else glyphs[min(len(glyphs) - 1, level - floor)]


def _scale_to_level(share: float, level_count: int) -> int:
    """Convert a share from 0 to 1 into a level from 0 to `level_count - 1`, clamping what lies outside."""
    return max(0, min(level_count - 1, int(share * level_count)))
