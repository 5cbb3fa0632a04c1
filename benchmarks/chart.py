"""The results as a picture (SVG): each system's outage after a power cut, and how long it allows split brain.

Outages reach from hundredths of a second to many seconds, so their scale is logarithmic.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from benchmarks.drawing import LogarithmicScale, bar, framed, in_seconds
from benchmarks.figures import Summary
from benchmarks.results import Results
from benchmarks.systems import SYSTEMS, System
from picluster.monitoring.history.svg_frame import svg_text

TITLE = "Outage after a power cut of the holder, and duration of split brain"
HEAD = 64
ROW = 30
FOOT = 52
LABELS, OUTAGE, DOUBLE = 16, 210, 590
"""Where the three columns begin."""
OUTAGE_WIDTH, DOUBLE_WIDTH = 240, 150
"""How long the longest bars are; their figures stand behind them."""
SHORTEST_MS = 10.0


@dataclass(frozen=True, slots=True)
class Row:
    """What is drawn of a system."""

    system: System
    median_ms: float
    worst_ms: float
    double_ms: float | None
    """In a partition and while the holder is frozen; None where that was not run."""


def chart(results: Results) -> str:
    """The whole file. Only systems whose power was cut are in it."""
    rows = [row for row in (_row(results, subject) for subject in SYSTEMS) if row]
    height = HEAD + ROW * len(rows) + FOOT
    scale = LogarithmicScale(SHORTEST_MS, max((row.worst_ms for row in rows), default=0.0), OUTAGE_WIDTH)
    lines = [
        svg_text(OUTAGE, 26, "outage after a power cut", "title"),
        svg_text(OUTAGE, 44, "bar: median, mark: worst; logarithmic", "faint"),
        svg_text(DOUBLE, 26, "split brain", "title"),
        svg_text(DOUBLE, 44, "during a partition and a freeze", "faint"),
        *scale.drawn(OUTAGE, HEAD, height - FOOT),
        *(line for number, row in enumerate(rows) for line in _drawn(row, rows, scale, HEAD + ROW * number)),
        svg_text(LABELS, height - 14, f"{results.machine}, {results.taken}", "faint"),
    ]
    return framed(TITLE, height, lines)


def _row(results: Results, subject: System) -> Row | None:
    median, worst = (results.value(subject.key, "cut", "outage_ms", how) for how in (Summary.MEDIAN, Summary.WORST))
    if median is None or worst is None:
        return None
    doubles = [results.value(subject.key, one, "double_ms", Summary.TOTAL) for one in ("partition", "freeze")]
    known = [double for double in doubles if double is not None]
    return Row(subject, median, worst, sum(known) if known else None)


def _drawn(row: Row, rows: Sequence[Row], scale: LogarithmicScale, top: int) -> Iterator[str]:
    most = max(one.double_ms or 0.0 for one in rows)
    kind = "ours" if row.system.is_ours else "peer"
    baseline = top + 15
    middle = top + 10
    yield svg_text(LABELS, baseline, row.system.title)
    median = scale.length(row.median_ms)
    worst = scale.length(row.worst_ms)
    yield bar(OUTAGE, top, median, kind)
    yield f'<line class="worst" x1="{OUTAGE + median:.1f}" y1="{middle}" x2="{OUTAGE + worst:.1f}" y2="{middle}"/>'
    yield f'<line class="worst" x1="{OUTAGE + worst:.1f}" y1="{top + 4}" x2="{OUTAGE + worst:.1f}" y2="{top + 16}"/>'
    yield svg_text(OUTAGE + worst + 8, baseline, f"{in_seconds(row.median_ms)} / {in_seconds(row.worst_ms)}")
    if row.double_ms is None:
        yield svg_text(DOUBLE, baseline, "not run", "faint")
        return
    length = DOUBLE_WIDTH * row.double_ms / most if most else 0.0
    yield bar(DOUBLE, top, length, kind)
    yield svg_text(DOUBLE + length + (8 if length else 0), baseline, in_seconds(row.double_ms) if row.double_ms else "never")
