"""Two nodes mirror a volume, a third one votes: the walks that have to end well. DRBD is played by lists in memory;
`tests/machines/services/test_mirrors.py` has the real one."""

import random
import threading
import time
from contextlib import suppress

import pytest

from picluster.core.model.containers import Volume
from picluster.core.model.volume_space import Space
from picluster.errors import VolumeError, VolumeWaitsError
from picluster.volumes.daemon import daemon, mirrors
from picluster.volumes.daemon.daemon import Replicator
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.rules.mirror import Mirror, choose_mirror_port, parse_mirror_state
from tests.support.notes import sentences
from tests.support.seeds import seeds
from tests.volumes.daemon.house import VOTERS, Records, until

pytestmark = pytest.mark.slow

DIARY = Volume("diary", "/srv/diary", ("pi1", "pi2"), size_mb=150, mirrored=True)
PROC = """version: 8.4.11 (api:1/proto:86-101)
srcversion: 38031647EEF756E2E7AF5CF

107: cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----
    ns:0 nr:40 dw:74140 dr:731 al:10 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:44
	[=======>............] sync'ed: 45.2% (44/80)K
	finish: 0:00:00 speed: 40 (40) K/sec
246: cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C s-----
    ns:347 nr:0 dw:74125 dr:691 al:10 bm:0 lo:0 pe:2 ua:0 ap:2 ep:1 wo:f oos:0
300: cs:Unconfigured
"""


class Disk:
    """One node's side."""

    def __init__(self, house, name):
        self.house, self.name = house, name
        self.data, self.whole, self.primary, self.linked = [], False, False, False
        self.alone = False
        """The other side may miss what is written here."""
        self.accepted = False
        self.failed = False
        self.new_ends = None
        self.waits, self.waits_at_close = False, False
        """Whether writes wait for an answer about the other node."""

    @property
    def other(self):
        return self.house.disks["pi2" if self.name == "pi1" else "pi1"]

    @property
    def connected(self):
        return self.linked and self.other.linked and self.house.reaches(self.name, self.other.name)

    def state(self, _volume):
        if not self.linked:
            return Mirror("StandAlone", disk="UpToDate" if self.whole else "Inconsistent")
        words = ["Diskless" if one.failed else ("Inconsistent", "UpToDate")[one.whole] for one in (self, self.other)]
        role = "Primary" if self.primary else "Secondary"
        if not self.connected:
            return Mirror("WFConnection", role, words[0], suspended=self.waits)
        self._meet()
        if self.whole and not self.other.whole and not self.other.failed and self.house.is_quick():
            self.other.data, self.other.whole = list(self.data), True  # the end of the resynchronisation
        return Mirror("Connected", role, *words)

    def _meet(self):
        """The connection is back: what the other one has missed makes its data useless until it has all."""
        if self.alone and not self.other.alone:
            self.other.whole = self.alone = False

    prepare = state

    def connect(self, _volume, *, gives_way):
        if gives_way:
            self.whole = False
        self.linked = True
        self.new_ends = None

    def find_new_ends(self, _volume):
        return self.new_ends

    def break_connection(self, _volume):
        self.linked = False

    def size_mb(self, _volume):
        return 150

    def space(self, _volume):
        return Space(0, 150_000_000)

    def begin(self, _volume):
        self.whole = self.other.whole = True

    def open(self, _volume):
        if self.connected and self.other.primary:
            raise VolumeWaitsError("waits for the other node")
        if not self.connected:
            self.house.replicators[self.name].mark_peer_stale("diary")
            self.alone = True
        if not (self.whole or self.accepted):
            raise VolumeError("need access to current data")
        self.primary = self.whole = True
        return "data"

    def write(self, line):
        """Returns once a program would be told that it is done; raises VolumeError where it would not."""
        if not self.primary:
            raise VolumeError("its service has ended")
        if not self.connected and not self.alone:
            self.house.replicators[self.name].mark_peer_stale("diary")
            self.alone = True
        if not self.failed:
            self.data.append(line)
        if self.connected:
            self._meet()
            self.other.data.append(line)

    def close(self, _volume):
        self.waits = self.waits_at_close
        while self.waits:
            time.sleep(0.01)
        self.primary = False

    def resume(self, _volume):
        self.waits = False

    def release(self, _volume):
        self.linked = False

    def accept(self, _volume):
        self.accepted = True

    def was_accepted(self, _volume):
        return self.accepted

    def clear_accepted_mark(self, _volume):
        self.accepted = False


class House:
    is_quick = staticmethod(lambda: True)
    """Whether a resynchronisation has ended when somebody looks."""

    def __init__(self):
        self.up, self.apart, self.holder, self.notes = set(VOTERS), set(), "", {}
        self.disks = {name: Disk(self, name) for name in ("pi1", "pi2")}
        self.records = {name: Records() for name in VOTERS}
        self.running = set()
        self.replicators = {name: self.replicator(name) for name in VOTERS}

    def replicator(self, name):
        return Replicator(
            LocalNode(
                name,
                lambda: VOTERS,
                lambda: {"diary": DIARY},
                None,
                self.disks.get(name),
                self.records[name],
                lambda to, request, _pieces=(): self.call(name, to, request),
                lambda _volume: time.monotonic_ns() + 10**9 if self.holder == name and name in self.up else 0,
                time.monotonic_ns,
                lambda _text: None,
                lambda mark, text: self.notes.update({name: sentences(text)} if mark == "diary" else {}),
                lambda _volume: None,
                pytest.fail,
                users=lambda _volume: {*self.running},
                kill=self.running.discard,
            )
        )

    def reaches(self, one, other):
        return {one, other} <= self.up and (one in self.apart) == (other in self.apart)

    def call(self, sender, to, request):
        if not self.reaches(sender, to):
            raise VolumeError(f"{to} does not answer")
        return self.replicators[to].answer(request, iter(()))

    def cut(self, name):
        """Its power goes, and its lease ends."""
        self.up.discard(name)
        self.holder = "" if self.holder == name else self.holder
        self.disks[name].primary = self.disks[name].linked = False
        self.replicators[name].close("diary")

    def boot(self, name):
        self.replicators[name] = self.replicator(name)
        self.up.add(name)
        self.look()

    def look(self):
        for name in self.disks.keys() & self.up:
            self.replicators[name].poll_volume("diary")

    def start(self, name):
        self.holder = name
        self.replicators[name].open("diary")
        return self.disks[name]

    def current(self):
        return set(max(one.read("diary") for one in self.records.values()).current)


@pytest.fixture
def house():
    before = set(threading.enumerate())
    made = House()
    made.look()
    made.start("pi1")
    until(lambda: all(set(one.read("diary").current) == {"pi1", "pi2"} for one in made.records.values()))
    yield made
    made.holder = ""
    until(lambda: len(set(threading.enumerate()) - before) < 20)


@pytest.mark.parametrize("taken", [8053, 8080, 8123])
def test_a_mirror_leaves_its_port_to_a_service_and_else_keeps_that_of_earlier_releases(taken):
    ports = [choose_mirror_port(7654, number, {taken}) for number in range(100, 500)]
    assert set(range(7754, 8154)) - set(ports) == {taken}
    assert len(set(ports)) == 400


def test_the_state_is_read_from_the_kernels_text():
    assert parse_mirror_state(PROC, 107) == Mirror("SyncTarget", "Secondary", "Inconsistent", "UpToDate", False, 45.2)
    waits = parse_mirror_state(PROC, 246)
    assert waits == Mirror("WFConnection", "Primary", "UpToDate", "DUnknown", suspended=True)
    assert not waits.is_connected
    assert parse_mirror_state(PROC, 300) is None
    assert parse_mirror_state(PROC, 7) is None


def test_a_new_volume_waits_for_both_nodes():
    made = House()
    made.disks["pi1"].linked = True
    threading.Timer(0.3, lambda: setattr(made, "holder", "")).start()
    with pytest.raises(VolumeWaitsError, match="waits for"):
        made.start("pi1")


def test_a_power_cut_loses_nothing(house):
    house.disks["pi1"].write("a")
    house.cut("pi1")
    disk = house.start("pi2")
    assert disk.data == ["a"]
    assert house.current() == {"pi2"}
    disk.write("b")
    house.boot("pi1")
    until(lambda: house.current() == {"pi1", "pi2"})
    assert house.disks["pi1"].data == ["a", "b"]


def test_a_mirror_follows_the_heartbeats_to_a_path_that_lasts(house, monkeypatch):
    monkeypatch.setattr("picluster.volumes.daemon.mirrors.PATH_CHECK_S", 0)
    cable = (("10.77.0.12", 7761), ("10.77.0.11", 7761))
    writer, copy = house.disks.values()
    writer.new_ends = cable
    for copy.new_ends in (cable, None, cable):
        house.look()
        assert writer.connected
    house.look()
    assert (writer.linked, copy.linked) == (True, False)
    writer.write("a")
    until(lambda: house.look() or house.current() == {"pi1", "pi2"})
    assert (copy.data, copy.new_ends) == (["a"], None)


def test_writes_go_on_once_a_silent_copy_is_struck_out(house):
    house.cut("pi2")
    house.disks["pi1"].write("a")
    assert house.current() == {"pi1"}


def test_who_is_cut_off_confirms_no_write(house):
    house.apart = {"pi1"}
    threading.Timer(0.5, lambda: setattr(house, "holder", "")).start()
    with pytest.raises(VolumeError, match="may no longer write"):
        house.disks["pi1"].write("lost")
    until(lambda: not house.disks["pi1"].primary)
    disk = house.start("pi2")
    disk.write("b")
    house.disks["pi1"].data.append("never confirmed")
    house.disks["pi1"].linked = False
    house.apart = set()
    house.look()
    until(lambda: house.disks["pi1"].data == ["b"])


def test_a_disk_is_released_though_its_last_writes_begin_to_wait(house):
    """A board that froze resumes: the connection breaks while the file system is unmounted."""
    house.disks["pi1"].waits_at_close = True
    house.apart = {"pi1"}
    house.holder = ""
    until(lambda: not house.disks["pi1"].primary)


def test_no_program_outlives_the_lease_of_its_disk(house):
    house.running.add("diary")
    house.holder = ""
    until(lambda: not house.disks["pi1"].primary)
    assert house.running == set()


def test_a_disk_that_fails_leaves_the_data_to_the_other_node(house):
    disk = house.disks["pi1"]
    disk.failed, disk.whole = True, False
    until(lambda: house.current() == {"pi2"})
    disk.write("a")
    house.look()
    assert house.notes["pi1"] == "its disk has failed here"
    house.apart = {"pi1"}
    with pytest.raises(VolumeError, match="has failed here, and pi2 is not responding"):
        disk.write("nowhere")
    house.cut("pi1")
    assert house.start("pi2").data == ["a"]


def test_who_was_away_waits_for_the_newest_data(house):
    house.cut("pi2")
    house.disks["pi1"].write("a")
    house.cut("pi1")
    house.boot("pi2")
    assert house.notes["pi2"] == "its newest data is on pi1"
    with pytest.raises(VolumeError, match="its newest data is on pi1"):
        house.start("pi2")
    house.holder = ""
    house.boot("pi1")
    assert house.start("pi1").data == ["a"]


def test_newer_data_stays_until_a_user_gives_it_up(house):
    house.cut("pi2")
    house.disks["pi1"].write("newer")
    house.cut("pi1")
    house.boot("pi2")
    house.holder = "pi2"
    house.replicators["pi2"].accept("diary")
    house.start("pi2").write("b")
    house.boot("pi1")
    assert "picluster volumes discard diary" in house.notes["pi1"]
    assert house.disks["pi1"].data == ["newer"]
    house.replicators["pi1"].discard("diary")
    house.look()
    until(lambda: house.disks["pi1"].data == ["b"])


def test_a_copy_that_was_being_replaced_cannot_be_accepted(house):
    house.cut("pi2")
    house.disks["pi1"].write("a")
    house.cut("pi1")
    house.boot("pi2")
    house.disks["pi2"].whole = False
    house.holder = "pi2"
    with pytest.raises(VolumeError, match="incomplete"):
        house.replicators["pi2"].accept("diary")


def test_with_two_new_cards_the_data_is_lost_until_a_user_starts_it_empty(house):
    identity = house.replicators["pi1"].state()["diary"]["identity"]
    for name in ("pi1", "pi2"):
        house.cut(name)
        house.disks[name] = Disk(house, name)
    for name in ("pi1", "pi2"):
        house.boot(name)
    house.look()
    assert "picluster restore" in house.notes["pi1"]
    with pytest.raises(VolumeError, match="its data is lost"):
        house.start("pi2")
    with pytest.raises(VolumeError, match="holds its address"):
        house.replicators["pi1"].start_empty("diary")
    house.replicators["pi2"].start_empty("diary")
    house.start("pi2").write("anew")
    assert house.disks["pi1"].data == ["anew"]
    assert house.replicators["pi2"].state()["diary"]["identity"] != identity


def test_a_replicator_that_restarts_goes_on_with_a_volume_in_use(house):
    house.replicators["pi1"].end()
    house.replicators["pi1"] = house.replicator("pi1")
    house.look()
    house.cut("pi2")
    house.disks["pi1"].write("a")
    assert house.current() == {"pi1"}


def test_a_planned_move_waits_until_the_disk_is_released(house):
    house.disks["pi1"].write("a")
    threading.Timer(0.5, lambda: house.replicators["pi1"].close("diary")).start()
    assert house.start("pi2").data == ["a"]
    assert house.current() == {"pi1", "pi2"}


def test_a_planned_move_is_refused_while_the_other_disk_is_away(house):
    house.replicators["pi1"].send_to("diary", "pi2", print)
    house.cut("pi2")
    house.disks["pi1"].write("a")
    with pytest.raises(VolumeError, match="pi2 is not connected"):
        house.replicators["pi1"].send_to("diary", "pi2", print)
    house.replicators["pi1"].close("diary")
    with pytest.raises(VolumeError, match="pi2 is missing the latest changes"):
        house.replicators["pi1"].send_to("diary", "pi2", print)


class Walk:
    """Chance cuts power and network, moves the service and writes. Who starts later has all writes that were confirmed."""

    def __init__(self, seed):
        self.chance, self.house, self.confirmed = random.Random(seed), House(), []
        self.openings = 0
        syncs = random.Random(-seed)
        self.house.is_quick = lambda: syncs.random() < 0.2
        self.house.look()
        self.house.start("pi1")

    def step(self):
        house, event = self.house, self.chance.random()
        time.sleep(self.chance.choice((0, 0.002, 0.02)))  # others look meanwhile
        if event < 0.1:
            self.disturb(self.chance.choice(VOTERS))
        elif event < 0.3 and (house.apart or len(house.up) < len(VOTERS)):
            self.fix()
        elif event < 0.35 and house.holder:
            self.stop()
        elif house.holder:
            self.write(house.disks[house.holder])
        else:
            house.look()
            for name in self.chance.sample(("pi1", "pi2"), 2):
                if not house.holder:
                    self.start(name)
        if house.holder and not self.is_heard(house.holder):
            disk, lease = house.disks[house.holder], threading.Timer(0.02, setattr, (house, "holder", ""))
            lease.start()  # it writes until that ends
            self.write(disk)
            lease.join()
            self.stop()

    def is_heard(self, name):
        return sum(self.house.reaches(name, other) for other in VOTERS) >= 2

    def disturb(self, name):
        house = self.house
        if self.chance.random() < 0.5:
            house.apart = {name}
        elif name in house.disks and name in house.up:
            house.cut(name)
        else:
            house.up.discard(name)

    def fix(self):
        house = self.house
        house.apart = set()
        for name in sorted(set(VOTERS) - house.up)[:1]:
            house.boot(name)

    def stop(self):
        holder, self.house.holder = self.house.holder, ""
        if holder:
            self.house.replicators[holder].close("diary")
        until(lambda: not any(disk.primary for disk in self.house.disks.values()))

    def start(self, name):
        if not self.is_heard(name):
            return
        try:
            disk = self.house.start(name)
        except VolumeError:
            self.house.holder = ""
            return
        self.openings += 1
        assert disk.data[: len(self.confirmed)] == self.confirmed, f"{name} starts without writes that were confirmed"
        self.confirmed = list(disk.data)  # what nobody was told may be there, too, and stays

    def write(self, disk):
        line = self.chance.random()
        with suppress(VolumeError):
            disk.write(line)
            self.confirmed.append(line)


@pytest.mark.parametrize("seed", seeds(12, quick=3))
def test_no_walk_of_chance_loses_a_confirmed_write(seed, monkeypatch):
    for module, name, quick_s in ((mirrors, "WATCH_S", 0.005), (mirrors, "AGAIN_S", 0.003), (daemon, "RETRY_S", 0.005)):
        monkeypatch.setattr(module, name, quick_s)
    monkeypatch.setattr(daemon, "PATIENCE_S", 0.05)
    walk = Walk(seed)
    for _ in range(150):
        walk.step()
    walk.stop()
    assert walk.openings
    assert walk.confirmed
