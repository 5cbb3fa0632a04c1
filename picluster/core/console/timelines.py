"""Which node answered at a floating address during the last minutes, from successive snapshots. Pure.

A gap can be far shorter than the time between two snapshots, so its ends come from the times that the new holder measured.
"""

from __future__ import annotations

from picluster.core.conditions.workloads import list_workloads
from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.measures import NS_PER_MS, NS_PER_S
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, MoveView, NodeState
from picluster.core.texts.services import measure_gap_ms

KEPT_NS = 300 * NS_PER_S
NOBODY = ""
RESTART_SLACK_S = 2.0
"""Nodes report in whole seconds how long a service has run."""


@frozen_dataclass
class Period:
    """A time in which one node answered, or none. It lasts until the next period."""

    start_ns: int
    node: str | None
    """`NOBODY` in a gap, and None while the dashboard knew nothing."""
    gap_ms: float | None = None
    """The length of a gap, if it was measured."""


Timeline = tuple[Period, ...]


def extend_timeline(
    timeline: Timeline, snapshot: ClusterSnapshot, floating: FloatingView, now_ns: int, *, has_moved: bool
) -> Timeline:
    """Return the timeline up to `now_ns`. `has_moved` says that the address's last move is not in it yet."""
    if snapshot.outdated or snapshot.observer_fault or snapshot.is_waiting:
        return _append(timeline, Period(now_ns, None)) if timeline else ()
    if any(view.name == floating.holder and view.state is NodeState.SILENT for view in snapshot.nodes):
        return timeline  # its last heartbeat counts again while other nodes have not noticed its silence
    node, for_s = _find_answering_node(snapshot, floating)
    move = floating.last_move
    if not timeline and node and (move is None or for_s + RESTART_SLACK_S < move.ago_s - (move.start_ms or 0) / 1e3):
        return (Period(now_ns - round(for_s * NS_PER_S), node),)  # nothing is known of the time before its restart
    if move and has_moved:
        timeline = _open_gap(timeline, move, now_ns)
    period = Period(now_ns, node)
    if move and node and move.start_ms is not None and not (timeline and timeline[-1].node == node):
        answered_ns = _find_takeover_ns(move, now_ns) + round(move.start_ms * NS_PER_MS)
        if not timeline or timeline[-1].start_ns <= answered_ns:
            period = Period(min(now_ns, answered_ns), node)
            timeline = _label_gap(timeline, move.previous, measure_gap_ms(floating), period.start_ns)
    timeline = _append(timeline, period)
    return timeline[max((index for index, old in enumerate(timeline) if old.start_ns < now_ns - KEPT_NS), default=0) :]


def _find_answering_node(snapshot: ClusterSnapshot, floating: FloatingView) -> tuple[str, float]:
    """Return the holder and for how many seconds it has answered, or `NOBODY` unless it runs something there."""
    workloads = [row for row in list_workloads(snapshot) if row.floating and row.floating.name == floating.name]
    ages_s = [workload.for_s or 0.0 for workload in workloads if workload.is_running]
    is_starting = floating.last_move is not None and floating.last_move.start_ms is None and len(ages_s) < len(workloads)
    return (floating.holder, max(ages_s)) if floating.holder and ages_s and not is_starting else (NOBODY, 0.0)


def _find_takeover_ns(move: MoveView, now_ns: int) -> int:
    return now_ns - round(move.ago_s * NS_PER_S)


def _open_gap(timeline: Timeline, move: MoveView, now_ns: int) -> Timeline:
    """Return the timeline with a gap from the previous holder's last sign on, which is earlier than a snapshot shows it."""
    if not move.previous:
        return timeline
    left_ns = _find_takeover_ns(move, now_ns) - round(move.outage_ms * NS_PER_MS)
    earlier = tuple(period for period in timeline if period.start_ns < left_ns) or (Period(left_ns, move.previous),)
    return _append(earlier, Period(left_ns, NOBODY))


def _label_gap(timeline: Timeline, previous: str, gap_ms: float | None, end_ns: int) -> Timeline:
    """Give the last gap the time that was measured for the move, unless the gap began before that move did.

    It did so if another node than `previous` answered last: that one has then claimed the address and never held it.
    """
    if gap_ms is None or [period.node for period in timeline[-2:]] != [previous, NOBODY]:
        return timeline
    is_longer = end_ns - timeline[-1].start_ns > gap_ms * NS_PER_MS + NS_PER_S
    return timeline if is_longer else (*timeline[:-1], replace(timeline[-1], gap_ms=gap_ms))


def _append(timeline: Timeline, period: Period) -> Timeline:
    return timeline if timeline and timeline[-1].node == period.node else (*timeline, period)
