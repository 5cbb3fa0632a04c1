"""What heartbeats tell of a board: its vitals while they are new, and whether it shows itself."""

from __future__ import annotations

from dataclasses import replace

import pytest

from picluster.agent.local_status import KEPT_NS, WINDOW_NS, LocalStatus
from picluster.core.model.events import EventKind
from picluster.core.model.messages import Heartbeat
from picluster.core.model.snapshot import NodeView
from picluster.core.model.vitals import Vitals
from tests.agent.support.workbench import MS, SECOND, Bench

WARM = Vitals(temperature_c=61.5, throttled=0, memory_percent=40)


def told(bench: Bench) -> Heartbeat:
    """What pi2 has heard last of the agent."""
    heartbeat = bench.puppets["pi2"].messenger.links["pi1"].heartbeat
    assert heartbeat is not None
    return heartbeat


def seen(bench: Bench) -> NodeView:
    return next(node for node in bench.agent.build_snapshot("12:00:00").nodes if node.name == "pi1")


def test_everybody_hears_how_the_board_feels_until_nobody_looks_any_more() -> None:
    bench = Bench().ready()
    assert told(bench).vitals is None
    bench.agent.local_status.receive_vitals(bench.clock.ns, WARM)
    bench.run(1_000)
    heard = told(bench).vitals
    assert heard is not None
    assert heard == replace(WARM, lateness_ms=0.0)
    assert seen(bench).vitals == bench.agent.build_node_view().vitals == heard
    bench.run(KEPT_NS // MS)
    assert told(bench).vitals is None


def test_a_board_shows_itself_for_as_long_as_it_was_asked() -> None:
    bench = Bench().ready()
    bench.agent.identify(5)
    bench.run(50)
    assert told(bench).identifying
    assert seen(bench).identifying
    assert bench.told(EventKind.IDENTIFYING)[0].text == "pi1 is blinking for 5 s"
    bench.agent.identify(0)
    bench.run(50)
    assert not told(bench).identifying


@pytest.mark.parametrize("seconds", [-1, 3_601, float("nan"), float("inf")])
def test_odd_times_to_show_oneself_are_refused(seconds: float) -> None:
    with pytest.raises(ValueError, match="0 to 3600 seconds"):
        LocalStatus().identify(0, seconds)


def test_the_worst_lateness_is_remembered_for_a_while() -> None:
    condition = LocalStatus()
    condition.note_turn(SECOND, SECOND - 7 * MS)
    condition.note_turn(2 * SECOND, 3 * SECOND)  # called early: that is not late
    assert condition.lateness_ms == 7
    condition.note_turn(SECOND + WINDOW_NS, SECOND + WINDOW_NS - 2 * MS)
    assert condition.lateness_ms == 7
    condition.note_turn(SECOND + 2 * WINDOW_NS, SECOND + 2 * WINDOW_NS)
    assert condition.lateness_ms == 2
