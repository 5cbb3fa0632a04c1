"""Everybody writes down who took an address: the holder's own journal may be gone with its power."""

from __future__ import annotations

from dataclasses import replace

from picluster.core.model.events import Event, EventKind
from picluster.core.model.messages import Cause, Held
from tests.agent.support.workbench import Bench


def held_for(seconds: float, outage_ms: float = 152.4) -> Held:
    return Held("web", 150_000, int(seconds * 1e6), "pi3", Cause.SILENCE, int(outage_ms * 1e3))


def hear(bench: Bench, *holds: Held) -> list[Event]:
    """What is told when pi2 says that it holds this."""
    bench.forget()
    pi2 = bench.puppets["pi2"]
    pi2.state = replace(pi2.state, holds=holds)
    bench.run(600)  # it looks around with its own heartbeats
    return bench.told(EventKind.HELD)


def test_a_peer_that_takes_an_address_is_written_down_once_with_all_that_is_known_of_it() -> None:
    bench = Bench().ready()
    [told] = hear(bench, held_for(3_600))
    assert (told.address, told.node, told.previous, told.reason, told.took_ms) == ("web", "pi2", "pi3", "silence", 152.4)
    assert told.ago_ms is not None
    assert 3_600_000 <= told.ago_ms <= 3_600_600
    assert told.text == "web is held by pi2 for 60 min, taken from pi3 (silence)"
    assert hear(bench, held_for(3_601)) == []


def test_a_peer_that_lost_it_and_took_it_again_is_written_down_again() -> None:
    bench = Bench().ready()
    assert len(hear(bench, held_for(3_600))) == 1
    assert len(hear(bench, held_for(0.02))) == 1, "whatever was in between was not heard"
    assert hear(bench) == []
    assert len(hear(bench, held_for(0.02))) == 1


def test_an_address_that_nobody_takes_for_ten_seconds_is_told_of_once() -> None:
    bench = Bench().ready()
    bench.agent.set_standby(True)
    bench.puppets["pi2"].state = replace(bench.puppets["pi2"].state, standby=True)
    bench.run(9_000)
    assert not bench.told(EventKind.VACANT)
    bench.run(12_000)
    [told] = bench.told(EventKind.VACANT)
    assert (told.address, told.text) == ("web", "web has had no holder for 10 s: pi2 is on standby")
    bench.agent.set_standby(False)
    bench.run(12_000)
    assert len(bench.told(EventKind.VACANT)) == 1, "it holds it itself"


def test_who_hears_no_majority_does_not_say_that_nobody_holds_it() -> None:
    bench = Bench().ready()
    for puppet in bench.puppets.values():
        puppet.mute = True
    bench.run(15_000, beating=False)
    assert bench.told(EventKind.QUORUM_LOST)
    assert not bench.told(EventKind.VACANT)
