"""An observer among nodes that say what the test tells them to: what it shows, and what it says where it hears nobody."""

from __future__ import annotations

import errno
import logging
import os
import threading
from collections.abc import Collection
from dataclasses import replace
from ipaddress import ip_network
from random import Random

import pytest

from picluster.agent.messenger import Identity, Messenger
from picluster.agent.observation.observer import Observer, ObserverPorts, SnapshotFeed
from picluster.core.conditions.survival import judge_survival
from picluster.core.interfaces import ALL_DESCRIPTORS
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.inventory import Role
from picluster.core.model.local_network import DiscoveredAgent
from picluster.core.model.messages import Cause, Hearing, Heartbeat, Held
from picluster.core.model.snapshot import NodeState
from picluster.dashboard.export import render_for_stdout
from picluster.dashboard.status_text import render_overview
from picluster.failover.wire import Keyring, WireFault
from picluster.failover.wire.seal import MAGIC, VERSION
from tests import patience
from tests.agent.support.workbench import HOMES, KEYRING, MS, SECOND, Beacon, Clock, Datagrams, inventory

PLACE = Endpoint("10.77.0.1", 40_000)
SIGHTING = DiscoveredAgent("observer-1", "bench", Role.OBSERVER, "1", (PLACE,), 1)
HOME = ip_network("10.77.0.0/24")
STRANGE = Keyring.parse(Keyring.fresh())


class Table:
    """An observer, and pi1, pi2 and pi3."""

    def __init__(self, keyring: Keyring = KEYRING) -> None:
        self.clock, self.datagrams, self.beacon = Clock(), Datagrams([]), Beacon()
        self.subnets = {HOME}
        self.hearings = ()
        ports = ObserverPorts(self.clock, self.datagrams, self.beacon, lambda: self.subnets)
        self.observer = Observer(Identity("observer-1", Role.OBSERVER, 1), inventory(), keyring, ports, Random(1))
        self.wires = {name: Datagrams([]) for name in ("pi1", "pi2", "pi3")}
        self.nodes = {
            name: Messenger(Identity(name, Role.MEMBER, number), inventory(), KEYRING, wire, Random(number))
            for number, (name, wire) in enumerate(self.wires.items(), start=11)
        }
        for node in self.nodes.values():
            node.record_sightings(self.clock.ns, [SIGHTING])
        for _ in range(3):
            self.say()

    def say(self, **holds: Held) -> None:
        """Everybody named says that it holds this, and everybody else that it holds nothing; the observer beats, too."""
        self.pass_by(200 * MS)
        self.emit({name: (holds[name],) if name in holds else () for name in self.nodes})

    def emit(self, holds: dict[str, tuple[Held, ...]]) -> None:
        for name, held in holds.items():
            node, wire = self.nodes[name], self.wires[name]
            wire.waiting = [(PLACE, data) for to, data in self.datagrams.sent if to == HOMES[name]]
            list(node.receive(self.clock.ns))
            beat = Heartbeat(Role.MEMBER, 1, True, False, False, 9_000_000, "1", node.links["observer-1"].challenge)
            node.send(self.clock.ns, "observer-1", replace(beat, holds=held, hearings=self.hearings))
            self.datagrams.waiting += [(HOMES[name], data) for _, data in wire.sent]
            wire.sent.clear()
        self.datagrams.sent.clear()
        self.observer.turn()

    def pass_by(self, duration_ns: int) -> None:
        self.clock.ns += duration_ns


def web(held_ms: int, previous: str = "") -> Held:
    return Held("web", 100_000, held_ms * 1_000, previous, Cause.SILENCE, 150_000)


def test_a_challenge_is_answered_at_once_and_only_once() -> None:
    table = Table()
    table.say()
    table.pass_by(SECOND)
    table.observer.turn()
    table.nodes["pi2"].links["observer-1"].challenge += 1
    table.emit({"pi1": (), "pi2": ()})
    assert [to for to, _ in table.datagrams.sent] == [HOMES["pi2"]]
    table.emit({"pi1": (), "pi2": ()})
    assert table.datagrams.sent == []


def test_a_dead_holder_is_not_shown_again_when_its_successor_loses_its_majority() -> None:
    table = Table()
    table.say(pi1=web(5_000))
    assert table.observer.snapshot().addresses[0].holder == "pi1"
    table.pass_by(3 * SECOND)
    table.say(pi1=web(8_000))
    # pi1 and pi3 lose their power; pi2 takes web with the last vote of pi3, and loses it for want of another.
    for held in ((web(10, "pi1"),), ()):
        table.pass_by(100 * MS)
        table.emit({"pi2": held})
        shown = table.observer.snapshot()
        assert shown.addresses[0].holder == ("pi2" if held else None)
        assert [node.name for node in shown.nodes if node.state is NodeState.HOLDER] == (["pi2"] if held else [])
    told = [event.text for event in table.observer.snapshot().events if event.text.startswith("web")]
    assert told == ["web → pi2 after 150 ms: pi1 fell silent"]


@pytest.mark.parametrize(("keyring", "told"), [(KEYRING, False), (STRANGE, True)])
def test_a_wrong_key_is_told_of_as_long_as_somebody_is_missing(keyring: Keyring, told: bool) -> None:
    table = Table(keyring)
    assert any("a different key" in notice for notice in table.observer.snapshot().notices) == told


def test_a_cluster_whose_datagrams_have_another_format_is_unknown_and_not_down() -> None:
    table = Table(STRANGE)
    table.say()
    table.pass_by(4 * SECOND)
    assert judge_survival(table.observer.snapshot()).word == "DOWN"
    table.datagrams.waiting.append((HOMES["pi1"], MAGIC + bytes([VERSION + 1]) + bytes(100)))
    table.observer.turn()
    outlook = judge_survival(snapshot := table.observer.snapshot())
    assert (outlook.word, "picluster upgrade" in outlook.text, snapshot.is_waiting) == ("UNKNOWN", True, True)


@pytest.mark.parametrize(
    ("services", "is_unknown"), [("", False), ('[services.a]\nunit = "a.service"\naddress = "web"', True)]
)
def test_so_is_one_whose_reports_on_services_cannot_be_read(services: str, is_unknown: bool) -> None:
    table = Table()
    table.observer.use_inventory(inventory(more=services), KEYRING)
    table.say(pi1=web(5_000))
    table.observer.messenger.counters[WireFault.MALFORMED] += 1
    assert (judge_survival(table.observer.snapshot()).word == "UNKNOWN") is is_unknown


def test_who_does_not_belong_here_is_told_of_as_long_as_it_is_sighted() -> None:
    table = Table()
    strangers = [
        DiscoveredAgent("pi9", "bench", Role.MEMBER, "1", (Endpoint("10.77.0.9", 7654),), 9),
        DiscoveredAgent("pi1", "lab", Role.MEMBER, "1", (Endpoint("10.77.0.8", 7654),), 8),
        DiscoveredAgent("pi1", "bench", Role.MEMBER, "1", (HOMES["pi1"],), 7),
        replace(SIGHTING, node="observer-2", incarnation=6),
    ]
    table.beacon.waiting = strangers
    table.say()
    assert table.observer.snapshot().notices == (
        "pi9 claims to belong to this cluster, but is not in the inventory",
        "another cluster, lab, is on this network",
    )
    table.beacon.waiting = [replace(sighting, endpoints=()) for sighting in strangers]
    table.say()
    assert table.observer.snapshot().notices == ()


def test_what_a_part_has_to_say_is_an_event_and_nothing_on_the_screen(capfd: pytest.CaptureFixture[str]) -> None:
    table = Table()
    beacon = threading.Thread(
        target=logging.getLogger("picluster.discovery.system.mdns").warning,
        args=(
            "discovery: %s",
            "no way",
        ),
    )
    beacon.start()
    beacon.join()
    assert [event.text for event in table.observer.snapshot().events if "discovery" in event.text] == ["discovery: no way"]
    assert [event.text for event in table.observer.snapshot().events if "discovery" in event.text] == ["discovery: no way"]
    table.observer.close()
    assert "discovery" not in capfd.readouterr().err


def watch(table, duration_s, speakers=()):
    """Return the snapshots of a dashboard, while these nodes send heartbeats. The first of them holds web."""
    table.hearings = tuple(Hearing(name, 1, 1_000, 0, 0) for name in speakers)
    snapshots = []
    for step in range(duration_s * 10):
        table.pass_by(100 * MS)
        due = [name for number, name in enumerate(speakers) if (step + number) % 2]
        table.emit({name: (web(5_000 + table.clock.ns // MS),) if name == speakers[0] else () for name in due})
        snapshots.append(table.observer.snapshot())
    return snapshots


ALL = ("pi1", "pi2", "pi3")
GAP = "this computer is not receiving heartbeats. To see the missed events: picluster events"


@pytest.mark.parametrize(
    ("sleep_s", "subnets", "silent_s", "sentence"),
    [
        (0, set(), 30, "has no network"),
        (0, {ip_network("100.64.0.7/32")}, 30, "is no longer on the Pis' network"),
        (3_600, set(), 30, "has no network"),
        (3_600, {ip_network("192.168.7.0/24")}, 30, "is no longer on the Pis' network"),
        (3_600, {HOME}, 5, "was asleep"),
    ],
)
def test_a_gap_of_the_observer_is_no_fault_of_the_nodes(sleep_s, subnets, silent_s, sentence):
    table = Table()
    earlier = watch(table, 4, ALL)[-1]
    table.subnets = subnets
    table.pass_by(sleep_s * SECOND)
    gap = watch(table, silent_s)
    table.subnets = {HOME}
    gap += watch(table, 4)
    assert {judge_survival(snapshot).word for snapshot in gap[0 if sleep_s else 5 :]} == {"UNKNOWN"}
    assert all(snapshot.addresses[0].holder or snapshot.observer_fault for snapshot in gap)
    for text in (render_overview(gap[20]), render_for_stdout(gap[20])):
        assert sentence in text
        assert "pi2" not in text
    assert table.beacon.renewals == (subnets == {HOME}), "the beacon itself notices a change of the network"
    later = watch(table, 5, ALL)[-1]
    assert not later.observer_fault
    assert later.addresses[0].holder == "pi1"
    assert [event.text for event in later.events if event not in earlier.events] == [GAP]


def test_heartbeats_that_have_waited_through_a_sleep_are_no_news():
    table = Table()
    watch(table, 4, ALL)
    table.pass_by(60 * SECOND)
    table.say()
    assert table.observer.snapshot().observer_fault


@pytest.mark.parametrize("sleep_s", [0, 3_600])
def test_silence_in_a_working_network_is_an_outage(sleep_s):
    table = Table()
    watch(table, 4, ALL)
    table.pass_by(sleep_s * SECOND)
    snapshot = watch(table, 15)[-1]
    assert judge_survival(snapshot).word == "DOWN"
    assert {node.state for node in snapshot.nodes} == {NodeState.SILENT}


class Unplugged(Datagrams):
    """Sockets of an interface that is gone: always readable, and what they have to say is an error."""

    def __init__(self) -> None:
        super().__init__([])
        self._readable, writable = os.pipe()
        os.close(writable)

    def filenos(self) -> tuple[int, ...]:
        return (self._readable,)

    def receive(self, _readable: Collection[int] = ALL_DESCRIPTORS, /) -> list[tuple[Endpoint, bytes]]:
        raise OSError(errno.ENODEV, os.strerror(errno.ENODEV))

    def close(self) -> None:
        os.close(self._readable)


class Unheard(Beacon):
    """Nobody is ever sighted: a descriptor of its own that nothing is written to."""

    def __init__(self) -> None:
        super().__init__()
        self._readable, self._writable = os.pipe()

    def fileno(self) -> int:
        return self._readable

    def close(self) -> None:
        os.close(self._readable)
        os.close(self._writable)


def test_an_observer_that_has_ended_is_no_calm_cluster() -> None:
    ports = ObserverPorts(Clock(), Unplugged(), Unheard())
    feed = SnapshotFeed(Observer(Identity("observer-1", Role.OBSERVER, 1), inventory(), KEYRING, ports, Random(1)))

    def ended() -> bool:
        try:
            feed.latest()
        except OSError as error:
            return error.errno == errno.ENODEV
        return False

    patience.until(ended, "the end of the observer is told")
    feed.close()
