"""The replicators of three nodes in one process, with directories in memory: the walks that have to end well."""

import threading
import time
from contextlib import suppress

import pytest

from picluster.errors import DiskMissingError, VolumeError
from picluster.model.containers import Volume
from picluster.replication.record import Record
from picluster.replication.snapshots import next_name, sorted_names, turn_of
from picluster.replicator import snapshot_copies
from picluster.replicator.daemon import Replicator
from picluster.replicator.node import Node

VOTERS = ("pi1", "pi2", "pi3")
DIARY = Volume("diary", "/srv/diary", ("pi1", "pi2"), copy_s=1, size_mb=150)


class Disk:
    """What `picluster.adapters.btrfs` does, with lists."""

    def __init__(self):
        self.live, self.live_turn, self.kept, self.copies = None, 0, [], {}

    def prepare(self, _volume):
        pass

    def turn(self, volume):
        return max([self.live_turn, *map(turn_of, self.snapshots(volume))])

    def snapshots(self, _volume):
        return sorted_names(self.copies)

    def open(self, volume, turn):
        names = self.snapshots(volume)
        if names and turn_of(names[-1]) > self.live_turn:
            self.set_aside(volume)
            self.live = list(self.copies[names[-1]])
        self.live, self.live_turn = self.live or [], turn
        return "data"

    def close(self, _volume):
        pass

    release = tidy = close

    def has_more_than(self, _volume, name):
        return self.live is not None and self.live != self.copies.get(name)

    def set_aside(self, _volume):
        if self.live is not None:
            self.kept.append(self.live)
            self.live, self.live_turn = None, 0
            return "kept"
        return ""

    def snapshot(self, volume, turn):
        names = self.snapshots(volume)
        if not (names and turn_of(names[-1]) == turn and self.copies[names[-1]] == self.live):
            self.copies[next_name(names, turn)] = list(self.live)
        return self.snapshots(volume)[-1]

    def send(self, _volume, name, parent):
        assert parent is None or parent in self.copies
        yield repr(self.copies[name]).encode()

    def size(self, _volume, name):
        return 2 * len(repr(self.copies[name]))

    def receive(self, _volume, name, pieces):
        self.copies[name] = eval(b"".join(pieces))  # noqa: S307  a list that this test wrote

    def delete(self, _volume, names):
        for name in names:
            del self.copies[name]


class Records:
    def __init__(self):
        self.known = {}

    def read(self, volume):
        return self.known.get(volume, Record())

    def write(self, volume, record):
        self.known[volume] = max(record, self.read(volume))


class House:
    def __init__(self):
        self.disks = {name: Disk() for name in VOTERS}
        self.records = {name: Records() for name in VOTERS}
        self.notes, self.up, self.holder = {}, set(VOTERS), ""
        self.kept = []
        """The nodes that have told users of data that they have set aside."""
        self.running = set()
        """The services that have processes."""
        self.replicators = {name: self.replicator(name) for name in VOTERS}

    def replicator(self, name):
        return Replicator(
            Node(
                name,
                lambda: VOTERS,
                lambda: {"diary": DIARY},
                self.disks[name],
                None,
                self.records[name],
                lambda to, request, pieces: self.call(name, to, request, pieces),
                lambda _volume: time.monotonic_ns() + 10**9 if self.holder == name and name in self.up else 0,
                time.monotonic_ns,
                lambda _text: None,
                lambda _volume, text: self.notes.update({name: text}),
                lambda _volume: None,
                pytest.fail,
                lambda _volume: self.running,
                lambda _volume, _place: self.kept.append(name),
            )
        )

    def call(self, sender, to, request, pieces):
        if not {sender, to} <= self.up:
            raise VolumeError(f"{to} does not answer")
        return self.replicators[to].answer(request, iter(pieces))

    def cut(self, name):
        """Its power goes, and its lease ends."""
        self.up.discard(name)
        self.holder = "" if self.holder == name else self.holder
        with suppress(VolumeError):
            self.replicators[name].close("diary")

    def boot(self, name):
        self.replicators[name] = self.replicator(name)
        self.up.add(name)

    def start(self, name):
        self.holder = name
        self.replicators[name].open("diary")
        return self.disks[name].live

    def until_current(self, *names):
        """Until a majority has it, as after a power cut only that counts."""
        until(lambda: sum(set(one.read("diary").current) == set(names) for one in self.records.values()) >= 2)


def until(condition, most_s=15.0):
    deadline = time.monotonic() + most_s
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


@pytest.fixture
def house():
    made = House()
    yield made
    for name in VOTERS:
        made.cut(name)
    until(lambda: threading.active_count() < 20)


def test_the_first_data_is_on_the_first_node(house):
    house.holder = "pi2"
    with pytest.raises(VolumeError, match="the newest data of diary is on pi1"):
        house.replicators["pi2"].open("diary")
    house.start("pi1").append("a")
    house.until_current("pi1", "pi2")


def test_after_a_power_cut_the_other_goes_on_and_the_first_one_follows(house):
    house.start("pi1").append("a")
    until(lambda: ["a"] in house.disks["pi2"].copies.values())
    house.until_current("pi1", "pi2")
    house.cut("pi1")
    house.disks["pi1"].live.append("beyond")
    data = house.start("pi2")
    assert data[:1] == ["a"]
    data.append("b")
    house.boot("pi1")
    until(lambda: any("b" in copy for copy in house.disks["pi1"].copies.values()))
    house.until_current("pi1", "pi2")
    assert house.disks["pi1"].live is None
    assert any("beyond" in kept for kept in house.disks["pi1"].kept)
    until(lambda: house.kept == ["pi1"])


def test_the_last_of_several_services_closes_their_volume(house):
    house.holder, house.running = "pi1", {"importer", "viewer"}
    pi1 = house.replicators["pi1"]
    for service in ("importer", "viewer"):
        pi1.open("diary", service)
    house.disks["pi1"].live.append("a")
    pi1.close("diary", "importer")  # its last process is still ending
    assert pi1.state()["diary"]["open"]
    pi1.open("diary", "importer")
    pi1.close("diary", "viewer")
    assert pi1.state()["diary"]["open"]
    house.running = {"importer"}
    pi1.close("diary", "importer")
    assert not pi1.state()["diary"]["open"]
    assert ["a"] in house.disks["pi2"].copies.values(), "the last changes were sent"


def test_after_a_service_that_was_killed_the_other_one_closes_the_volume(house):
    house.holder, house.running = "pi1", {"importer", "viewer"}
    pi1 = house.replicators["pi1"]
    for service in ("importer", "viewer"):
        pi1.open("diary", service)
    house.running = {"importer"}
    pi1.close("diary", "importer")
    assert not pi1.state()["diary"]["open"]


def test_while_there_is_one_copy_the_service_says_how_far_the_next_one_is(house):
    arrived, go_on = threading.Event(), threading.Event()
    receive = house.disks["pi2"].receive

    def slowly(volume, name, pieces):
        receive(volume, name, [*pieces])
        arrived.set()
        assert go_on.wait(10)

    house.disks["pi2"].receive = slowly
    house.disks["pi1"].live = ["a"] * 1_000
    house.start("pi1")
    assert arrived.wait(10)
    house.replicators["pi1"].look()
    go_on.set()
    assert house.notes["pi1"] == "one copy of its data; pi2 gets one: 50 %, 5.0 kB so far"
    until(lambda: house.replicators["pi1"].look() or house.notes["pi1"] == "")


def test_a_planned_move_loses_nothing(house):
    house.start("pi1").append("a")
    house.until_current("pi1", "pi2")
    house.disks["pi1"].live.append("the last word")
    house.replicators["pi1"].close("diary")
    assert house.start("pi2") == ["a", "the last word"]
    until(lambda: house.replicators["pi2"].state()["diary"]["copies_s"])
    assert house.disks["pi1"].live is None
    assert not house.kept, "so nobody is told to look for it"


def test_who_was_away_waits_for_the_newest_data(house):
    house.start("pi1").append("a")
    house.until_current("pi1", "pi2")
    house.cut("pi2")
    house.until_current("pi1")
    house.disks["pi1"].live.append("b")
    house.cut("pi1")
    house.boot("pi2")
    house.holder = "pi2"
    with pytest.raises(VolumeError, match="the newest data of diary is on pi1"):
        house.replicators["pi2"].open("diary")
    house.replicators["pi2"].look()
    assert house.notes["pi2"] == "its newest data is on pi1"
    house.boot("pi1")
    assert house.start("pi1") == ["a", "b"]


def test_a_node_that_boots_says_what_the_check_of_its_copy_waits_for(house):
    house.start("pi1")
    house.until_current("pi1", "pi2")
    house.replicators["pi1"].close("diary")
    house.boot("pi2")
    pi2 = house.replicators["pi2"]
    house.up = {"pi2"}
    pi2.look()
    assert house.notes["pi2"] == "its data waits for a majority of the voters; silent: pi1, pi3"
    house.up = set(VOTERS)
    pi2.look()
    assert house.notes["pi2"] == ""
    house.up = {"pi2"}
    pi2.look()
    assert house.notes["pi2"] == "", "later, silence proves nothing"


def test_a_new_disk_does_not_hide_the_data_that_another_node_has(house):
    house.start("pi1").append("a")
    house.until_current("pi1", "pi2")
    until(lambda: ["a"] in house.disks["pi2"].copies.values())
    house.cut("pi1")
    house.disks["pi1"] = Disk()
    house.up.discard("pi2")
    house.boot("pi1")
    house.holder = "pi1"
    threading.Timer(0.5, lambda: setattr(house, "holder", "")).start()
    with pytest.raises(VolumeError, match="waits for pi2"):
        house.replicators["pi1"].open("diary")
    house.up.add("pi2")
    house.holder = "pi1"
    with pytest.raises(VolumeError, match="its newest data is on pi2"):
        house.replicators["pi1"].open("diary")
    assert house.start("pi2") == ["a"]
    until(lambda: ["a"] in house.disks["pi1"].copies.values())


def test_a_disk_that_comes_late_is_no_failure_of_the_service(house, monkeypatch):
    """A USB disk may appear some seconds after the boot."""

    def missing(_volume):
        raise DiskMissingError("its disk S5 is not connected")

    house.holder = "pi1"
    with monkeypatch.context() as unplugged:
        unplugged.setattr(house.disks["pi1"], "prepare", missing)
        with pytest.raises(VolumeError, match="not connected"):
            house.replicators["pi1"].open("diary")
        assert house.notes["pi1"] == "its disk S5 is not connected", "so the failed start does not count"
        house.replicators["pi1"].look()
        assert house.notes["pi1"] == "its disk S5 is not connected"
    house.replicators["pi1"].look()
    assert house.notes["pi1"] == ""
    house.start("pi1")


def test_a_user_may_accept_the_older_copy(house):
    house.start("pi1").append("a")
    until(lambda: ["a"] in house.disks["pi2"].copies.values())
    house.cut("pi2")
    house.until_current("pi1")
    house.cut("pi1")
    house.boot("pi2")
    with pytest.raises(VolumeError, match="lease"):
        house.replicators["pi2"].accept("diary")
    house.holder = "pi2"
    house.replicators["pi2"].accept("diary")
    assert house.start("pi2") == ["a"]
    house.boot("pi1")
    house.until_current("pi1", "pi2")


def test_in_a_minority_nothing_is_opened(house):
    house.start("pi1")
    house.until_current("pi1", "pi2")
    house.replicators["pi1"].close("diary")
    house.up = {"pi1"}
    threading.Timer(0.5, lambda: setattr(house, "holder", "")).start()
    with pytest.raises(VolumeError, match="majority"):
        house.replicators["pi1"].open("diary")


def test_a_voter_with_a_new_disk_learns_the_record(house, monkeypatch):
    monkeypatch.setattr(snapshot_copies, "REFRESH_S", 0)
    house.start("pi1")
    house.until_current("pi1", "pi2")
    house.records["pi3"].known.clear()
    until(lambda: house.records["pi3"].read("diary").current == ("pi1", "pi2"))


def test_a_copy_is_struck_out_though_the_writers_disk_is_full(house):
    house.start("pi1")
    house.until_current("pi1", "pi2")

    def full(_volume, _turn):
        raise OSError("no space left")

    house.disks["pi1"].snapshot = full
    house.until_current("pi1")
