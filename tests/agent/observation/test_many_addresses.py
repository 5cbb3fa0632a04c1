"""However many addresses a node holds, the others know as much of it as it does itself."""

from collections import Counter
from dataclasses import replace

import pytest

from picluster.agent import daemon
from picluster.core.model.events import EventKind
from picluster.core.model.vitals import Vitals
from picluster.failover.wire.fragments import Reassembly
from tests.agent.support.fleet import ADDRESSES, SWITCH, Fleet, held_by

SECOND = 1_000_000_000
SIZES = [(20, 4), (30, 12), (45, 4), (19, 32), pytest.param(198, 32, marks=pytest.mark.slow)]
"""How many more addresses, and the length of their names."""


def settled(count, length):
    sections = "".join(
        f'[addresses.{f"a{number}":x<{length}}]\naddress = "10.77.1.{number + 1}"\ncandidates = ["pi1", "pi2"]\n'
        "lease_ms = 3000\n"
        for number in range(count)
    )
    fleet = Fleet(3, 3, more=sections)
    fleet.settle()
    for is_on_standby in (True, False):
        fleet.boards["pi2"].agent.set_standby(is_on_standby)
        fleet.go_on(SECOND)
    return fleet


def listen_to_pi3(fleet, addresses):
    events = []

    def note(logged):
        if logged.event.address in addresses:
            events.append((logged.event.address, logged.event.kind, logged.event.previous))

    fleet.boards["pi3"].agent.listeners.append(note)
    return events


def drain_pi1(fleet):
    """Return the further addresses, which pi2 holds now, and pi3's events about them."""
    agent = fleet.boards["pi1"].agent
    moved = sorted({*held_by(agent)} - {*ADDRESSES})
    events = listen_to_pi3(fleet, moved)
    agent.set_standby(True)
    fleet.go_on(2 * SECOND)
    return moved, events


def seen_by(fleet, name):
    """What does not depend on the moment of the last heartbeat."""
    snapshot = fleet.boards[name].agent.build_snapshot("12:00:00")
    moves = [(one.name, one.holder, one.last_move and one.last_move.previous) for one in snapshot.addresses]
    return moves, [(node.name, node.state, node.holds, node.vitals and node.vitals.temperature_c) for node in snapshot.nodes]


@pytest.mark.parametrize(("count", "length"), SIZES)
def test_all_nodes_see_the_same_and_log_each_takeover_once(count, length, monkeypatch):
    monkeypatch.setattr(daemon.LocalStatus, "get_vitals", lambda *_: Vitals(temperature_c=61.5))
    fleet = settled(count, length)
    moved, events = drain_pi1(fleet)
    assert len(moved) == count
    assert seen_by(fleet, "pi3") == seen_by(fleet, "pi1") == seen_by(fleet, "pi2")
    assert Counter(events) == Counter((address, EventKind.HELD, "pi1") for address in moved)


@pytest.mark.slow
def test_lost_and_late_datagrams_invent_no_takeover_and_no_vacancy():
    fleet = settled(90, 32)
    moved, events = drain_pi1(fleet)
    events.clear()
    fleet.network.weather = replace(SWITCH, loss=0.1, late=0.1, latest_ns=5_000_000)
    link = fleet.boards["pi3"].agent.messenger.links["pi2"]

    def taken_at_us():
        return {held.address: link.heartbeat.uptime_us - held.held_for_us for held in link.heartbeat.holds}

    before = {address: taken_at_us()[address] for address in moved}
    assert len(before) == 90
    for _ in range(40):
        fleet.go_on(SECOND // 4)
        assert {address: taken_at_us().get(address) for address in before} == pytest.approx(before, abs=2)
    assert events == []


def test_a_restarted_agent_learns_of_all_addresses_at_once():
    fleet = settled(60, 12)
    moved, _ = drain_pi1(fleet)
    fleet.boards["pi3"].start()
    events = listen_to_pi3(fleet, moved)
    fleet.go_on(3 * SECOND)
    assert len(events) == 60
    assert Counter(events) == Counter((address, EventKind.HELD, "pi1") for address in moved)


def test_a_heartbeat_counts_as_lost_once_its_addresses_are_too_old(monkeypatch):
    fleet = settled(60, 12)
    monkeypatch.setattr(Reassembly, "add", lambda *_: None)
    fleet.go_on(3 * SECOND)
    agent = fleet.boards["pi3"].agent
    assert agent.ports.clock.now_ns() - agent.messenger.links["pi1"].heartbeat_ns > SECOND
