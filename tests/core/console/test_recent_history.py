"""What the viewer remembers of nodes and addresses."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from picluster.core.console.canvas import Frame
from picluster.core.console.recent_history import TEMPERATURE, TRIP, RecentHistory
from picluster.core.model.messages import Cause
from picluster.core.model.snapshot import ClusterSnapshot, MoveView
from picluster.dashboard.panels.graphs import draw_sparkline
from tests.dashboard.example import HEALTHY, WEB, node

S = 1_000_000_000


def seen(trip_ms: float | None, **changes: Any) -> ClusterSnapshot:
    return replace(HEALTHY, nodes=(node(1, round_trip_ms=trip_ms),), **changes)


def test_of_each_slice_the_worst_reading_counts_and_gaps_stay_gaps() -> None:
    past = RecentHistory()
    for second, trip_ms in ((0, 1.0), (1, 4.0), (4, 2.0), (10, 3.0), (299, None)):
        past = past.with_snapshot(seen(trip_ms), second * S)
    parts = past.compute_series("pi1", TRIP, 60)
    assert parts[:3] == (4.0, None, 3.0)
    assert set(parts[3:]) == {None}
    assert past.find_peak("pi1", TRIP) == 4.0
    assert past.compute_series("pi9", TRIP, 10) == (None,) * 10, "nobody knows it"


def test_after_five_minutes_it_is_forgotten() -> None:
    past = RecentHistory().with_snapshot(seen(9.0), 0).with_snapshot(seen(1.0), 299 * S)
    assert past.find_peak("pi1", TRIP) == 9.0
    assert past.with_snapshot(seen(1.0), 300 * S).find_peak("pi1", TRIP) == 1.0


@pytest.mark.parametrize("parts", [10, 12, 15, 20, 60])
def test_a_graph_moves_only_when_a_part_of_it_is_over(parts: int) -> None:
    """A slow line is sent little, and the eye is left in peace."""
    past, drawn = RecentHistory(), set()
    for second in range(0, 600, 5):
        past = past.with_snapshot(seen(5.0 if second == 300 else 0.1), second * S)
        if second >= 300:
            drawn.add(past.compute_series("pi1", TRIP, parts).index(5.0))
    assert len(drawn) == parts


@pytest.mark.parametrize("parts", [8, 10, 37, 60, 170])
def test_a_graph_fills_its_width_from_the_start_and_loses_no_peak(parts: int) -> None:
    past = RecentHistory()
    for second in range(35, 335, 5):
        past = past.with_snapshot(seen(5.0 if second == 35 else 0.1), second * S)
        series = past.compute_series("pi1", TRIP, parts)
        assert (len(series), series[0], None in series) == (parts, 5.0, False)


def test_graphs_of_all_nodes_have_one_scale() -> None:
    hot, cool = node(1), node(2)
    assert hot.vitals is not None
    hot = replace(hot, vitals=replace(hot.vitals, temperature_c=140.0))
    past = RecentHistory().with_snapshot(replace(HEALTHY, nodes=(hot, cool)), 0)
    frame = Frame(80, past=past)
    assert draw_sparkline("pi1", TEMPERATURE, frame, 10)[0].endswith("█")
    assert draw_sparkline("pi2", TEMPERATURE, frame, 10)[0].endswith("▂")


def test_earlier_moves_are_told_with_their_age() -> None:
    def moved(previous: str, holder: str, ago_s: float) -> ClusterSnapshot:
        move = MoveView(previous, holder, Cause.SILENCE.value, 148.0, ago_s)
        return seen(1.0, addresses=(replace(WEB, holder=holder, last_move=move),))

    past = RecentHistory()
    for second in range(100):
        past = past.with_snapshot(moved("", "pi1", second * 1.01), second * S)  # another clock, which is faster
    past = past.with_snapshot(moved("pi1", "pi3", 2.0), 110 * S).with_snapshot(moved("pi1", "pi3", 12.0), 120 * S)
    [latest] = past.list_earlier_moves(moved("pi1", "pi3", 12.0).addresses[0])
    assert (latest.holder, round(latest.ago_s)) == ("pi1", 121)
    back = moved("pi3", "pi1", 0.1)
    assert [move.holder for move in past.with_snapshot(back, 130 * S).list_earlier_moves(back.addresses[0])] == [
        "pi3",
        "pi1",
    ]
