"""The first line: the cluster's health in a word, how many nodes and services run, then its name and the time."""

from __future__ import annotations

from rich.cells import cell_len

from picluster.core.conditions.survival import describe_counts
from picluster.core.console.canvas import Frame, Line, Panel
from picluster.core.console.palette import HEALTH, PLAIN, QUIET, STRONG
from picluster.core.model.snapshot import ClusterSnapshot, Health, NodeState


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the dashboard's first line: the cluster's health, its counts of nodes and services, its name and the time."""
    glyphs = frame.glyphs
    health = snapshot.health
    style = HEALTH[health]
    glyph = {Health.HEALTHY: glyphs.good, Health.DEGRADED: glyphs.attention, Health.DOWN: glyphs.bad}[health]
    name = frame.fit(snapshot.cluster, min(cell_len(snapshot.cluster), frame.inner_width // 4))
    right_text = f"{name}  {snapshot.clock}"
    room = max(0, frame.inner_width - cell_len(right_text) - 2)
    health_text = f"{glyph} {health.value}"
    if snapshot.is_waiting:
        style = QUIET
        health_text = f"{glyphs.states[NodeState.STARTING]} waiting"
    counts = f"  {describe_counts(snapshot)}"
    if snapshot.observer_fault:
        health_text = f"{glyphs.attention} unknown"
        counts = f"  ? of {len(snapshot.nodes)} Pis up"
    counts_text = frame.fit(counts, room - cell_len(health_text))
    line = frame.draw_row(
        (health_text, style), (counts_text, PLAIN), ("  ", PLAIN), (name, STRONG), (f"  {snapshot.clock}", QUIET)
    )
    return [line][:height]


PANEL = Panel(_draw, lambda _snapshot, _frame: (1,))
