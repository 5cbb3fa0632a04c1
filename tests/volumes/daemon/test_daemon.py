"""Replicators through takeovers, stops and returns: the walks that have to end well."""

import random
import threading
from contextlib import suppress
from dataclasses import replace

import pytest

from picluster.errors import DiskMissingError, VolumeError
from picluster.volumes.daemon import daemon, snapshot_sender
from picluster.volumes.rules import messages
from picluster.volumes.rules.record import Record
from tests.patience import PATIENCE_S
from tests.volumes.daemon.house import DIARY, VOTERS, Disk, House, by_wire, until

pytestmark = pytest.mark.slow


def held_up(disk):
    """The next transfer to this disk waits at its end; returns the events that it has arrived, and that it may continue."""
    arrived, go_on, receive = threading.Event(), threading.Event(), disk.receive

    def slowly(volume, name, pieces, base=""):
        pieces = [*pieces]
        arrived.set()
        assert go_on.wait(2 * PATIENCE_S)
        receive(volume, name, pieces, base)

    disk.receive = slowly
    return arrived, go_on


@pytest.fixture
def house(request):
    before = set(threading.enumerate())
    made = House(getattr(request, "param", DIARY))
    yield made
    for name in VOTERS:
        made.cut(name)
    until(lambda: len(set(threading.enumerate()) - before) < 20)


rarely_copied = pytest.mark.parametrize("house", [replace(DIARY, copy_s=600)], ids=[""], indirect=True)


def test_the_first_data_is_on_the_first_node(house):
    house.holder = "pi2"
    with pytest.raises(VolumeError, match="its newest data is on pi1"):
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
    until(lambda: house.disks["pi1"].live is None)  # that follows the arrival of the snapshot
    assert any("beyond" in kept for kept in house.disks["pi1"].kept)
    until(lambda: house.last_seconds == ["pi1"])
    assert not house.kept, "the phone stays silent about what a power cut may cost"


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
    until(lambda: ["a"] in list(house.disks["pi2"].copies.values()))


def test_no_program_outlives_the_lease_of_its_volume(house):
    house.running = {"importer", "viewer"}
    house.start("pi1")
    house.holder = ""
    until(lambda: not house.disks["pi1"].mounted)
    assert house.running == set()


def test_after_a_service_that_was_killed_the_other_one_closes_the_volume(house):
    house.holder, house.running = "pi1", {"importer", "viewer"}
    pi1 = house.replicators["pi1"]
    for service in ("importer", "viewer"):
        pi1.open("diary", service)
    house.running = {"importer"}
    pi1.close("diary", "importer")
    assert not pi1.state()["diary"]["open"]


def test_while_there_is_one_copy_the_service_says_how_far_the_next_one_is(house):
    arrived, go_on = held_up(house.disks["pi2"])
    house.disks["pi1"].live = ["a" * 1_999_996]
    house.start("pi1")
    assert arrived.wait(PATIENCE_S)

    def note():
        house.replicators["pi1"].poll_volume("diary")
        return house.other_notes["pi1", "diary.copies"]

    until(lambda: note() == "one copy of its data; pi2 gets one: 50 %, 2.0 MB so far")
    go_on.set()
    until(lambda: note() == "")


def test_the_owner_is_warned_once_at_80_percent_and_once_when_it_is_full(house):
    house.start("pi1")
    for percent in (79, 80, 79, 85, 100, 90, 100):
        house.disks["pi1"].used_percent = percent
        house.replicators["pi1"].poll_volume("diary")
    assert house.warnings == ["volume diary is 80 % full", "volume diary is full"]
    assert "volume diary is full" in house.other_notes["pi1", "diary.copies"]


def test_dashboards_get_the_fill_of_a_volume_and_the_age_of_its_copy(house):
    house.start("pi1")
    house.until_current("pi1", "pi2")
    house.disks["pi1"].used_percent = 42

    def use():
        house.replicators["pi1"].poll_volume("diary")
        return house.uses["diary"]

    until(lambda: use()[1] is not None)
    assert use()[0] == 42


@rarely_copied
def test_a_planned_move_loses_nothing(house):
    data, pi1 = house.start("pi1"), house.replicators["pi1"]
    house.until_current("pi1", "pi2")
    data.append("a")
    pi1.send_to("diary", "pi2", print)
    assert ["a"] in house.disks["pi2"].copies.values(), "it was sent while the service ran"
    data.append("the last word")
    house.stop("pi1")
    pi1.send_to("diary", "pi2", print)
    assert house.start("pi2") == ["a", "the last word"]
    until(lambda: house.replicators["pi2"].state()["diary"]["copies_s"])
    assert house.disks["pi1"].live is None
    assert not house.kept + house.last_seconds, "so nobody is told to look for it"
    assert not house.disks["pi1"].kept, "and it takes no space"


@rarely_copied
@pytest.mark.parametrize("restarted", [False, True])
def test_a_copy_without_the_last_changes_of_an_orderly_stop_is_not_used(house, restarted):
    house.start("pi1")
    house.until_current("pi1", "pi2")
    house.disks["pi1"].live.append("confirmed")
    house.refusing = {"pi2"}
    if restarted:
        house.boot("pi1")
    house.stop("pi1")
    house.holder = ""
    with pytest.raises(VolumeError, match="pi2 does not answer"):
        house.replicators["pi1"].send_to("diary", "pi2", print)
    with pytest.raises(VolumeError, match="its newest data is on pi1"):
        house.start("pi2")
    house.replicators["pi2"].poll_volume("diary")
    assert house.notes["pi2"] == "its newest data is on pi1"


@rarely_copied
def test_an_orderly_stop_waits_until_the_voters_know_of_a_copy_without_the_last_changes(house):
    house.start("pi1")
    house.until_current("pi1", "pi2")
    house.disks["pi1"].live.append("confirmed")
    house.up = {"pi1"}
    house.replicators["pi1"].close("diary")
    with pytest.raises(VolumeError, match="pi2 does not answer"):
        house.replicators["pi1"].send_to("diary", "pi2", print)
    notes = set()
    until(lambda: notes.add(house.other_notes["pi1", "diary.closing"]) or len(notes) > 3 or "" in notes)
    assert "" not in notes, "the address would leave"
    house.up = {"pi1", "pi3"}
    until(lambda: not house.other_notes["pi1", "diary.closing"])
    assert house.records["pi3"].read("diary").current == ("pi1",)


@rarely_copied
def test_the_last_changes_of_a_stopped_service_are_sent_when_the_other_node_returns(house):
    house.start("pi1")
    house.until_current("pi1", "pi2")
    house.disks["pi1"].live.append("a")
    house.refusing = {"pi2"}
    house.stop("pi1")
    house.until_current("pi1")
    house.refusing = set()
    house.until_current("pi1", "pi2")
    house.cut("pi1")
    assert house.start("pi2") == ["a"]


@rarely_copied
@pytest.mark.parametrize("arriving", ["album", "diary"])
def test_a_takeover_does_not_wait_for_a_transfer(house, arriving):
    house.start("pi1")
    house.until_current("pi1", "pi2")
    arrived, go_on = held_up((house.albums if arriving == "album" else house.disks)["pi2"])
    if arriving == "album":
        house.album_holder = "pi1"
        house.replicators["pi1"].open("album")
    else:
        house.disks["pi1"].live.append("on its way")
        house.replicators["pi1"].close("diary")
    assert arrived.wait(PATIENCE_S)
    house.cut("pi1")
    house.start("pi2").append("b")
    go_on.set()
    house.boot("pi1")
    house.replicators["pi2"].send_to("diary", "pi1", print)
    assert house.disks["pi2"].live == ["b"]
    assert ["b"] in house.disks["pi1"].copies.values()


def test_a_volume_in_use_is_copied_again_though_the_replicator_could_not_resume_it(house):
    house.holder, house.disks["pi1"].live, house.disks["pi1"].mounted = "pi1", ["a"], True
    house.replicators["pi1"].poll_volume("diary")
    until(lambda: ["a"] in list(house.disks["pi2"].copies.values()))


def test_a_transfer_may_take_longer_than_keep(house):
    data = house.start("pi1")
    house.until_current("pi1", "pi2")
    arrived, go_on = held_up(house.disks["pi2"])
    data.append("large")
    assert arrived.wait(PATIENCE_S)
    during = dict(house.disks["pi1"].copies)
    data.append("later")
    house.until_current("pi1")
    assert house.disks["pi1"].copies == during, "what is being sent stays, and no more snapshots are taken"
    go_on.set()
    house.until_current("pi1", "pi2")
    until(lambda: list(house.disks["pi1"].copies.values()) == [[], ["large", "later"]])  # the first is the spool's base


def test_a_copy_is_struck_out_while_a_snapshot_hangs(house):
    house.start("pi1")
    house.until_current("pi1", "pi2")
    go_on = threading.Event()
    house.disks["pi1"].snapshot = lambda _volume, _turn: go_on.wait(2 * PATIENCE_S) and "1-1"
    house.until_current("pi1")
    go_on.set()


@pytest.mark.parametrize("seed", range(6))
def test_no_walk_of_planned_moves_loses_a_write(seed, monkeypatch):
    """Transfers fail by chance. A move is cancelled then; but a node that shuts down lets go in any case."""
    monkeypatch.setattr(snapshot_sender, "WATCH_S", 0.01)
    monkeypatch.setattr(daemon, "PATIENCE_S", 0)
    chance, house, written, moves = random.Random(seed), House(replace(DIARY, copy_s=600)), [], 0
    house.start("pi1")

    def write_and_disturb():
        written.append(chance.random())
        house.disks[holder].live.append(written[-1])
        house.refusing = {successor} if chance.random() < 0.25 else set()

    for _ in range(30):
        holder, successor = ("pi1", "pi2") if house.holder == "pi1" else ("pi2", "pi1")
        is_confirmed, shuts_down = False, chance.random() < 0.3
        with suppress(VolumeError):
            write_and_disturb()
            if not shuts_down:
                house.replicators[holder].send_to("diary", successor, print)
            write_and_disturb()
            house.stop(holder)
            house.holder = ""
            house.replicators[holder].send_to("diary", successor, print)
            is_confirmed = True
        try:
            data = house.start(successor if is_confirmed or shuts_down else holder)
        except VolumeError:
            assert not is_confirmed
            data = house.start(holder)
        moves += house.holder == successor
        assert data == written
    house.cut(house.holder)
    assert moves


def test_the_messages_keep_their_format():
    record = Record(3, 1, "pi1", ("pi1", "pi2"))
    assert by_wire(messages.WriteRecord("diary", record)) == {
        "do": "write",
        "volume": "diary",
        "record": [3, 1, "pi1", ["pi1", "pi2"]],
    }
    take = {"do": "take", "volume": "diary", "turn": 3, "name": "3-2", "parent": "3-1"}
    assert by_wire(messages.read_request(take)).items() > take.items()
    assert by_wire(messages.Snapshots(("3-1",)))["have"] == ["3-1"]
    for wrong in ({"do": "unknown"}, {"do": "take", "volume": "diary"}, {"do": "write", "volume": "diary", "record": 3}):
        with pytest.raises(VolumeError):
            messages.read_request(wrong)


def test_who_was_away_waits_for_the_newest_data(house):
    house.start("pi1").append("a")
    house.until_current("pi1", "pi2")
    house.cut("pi2")
    house.until_current("pi1")
    house.disks["pi1"].live.append("b")
    house.cut("pi1")
    house.boot("pi2")
    house.holder = "pi2"
    with pytest.raises(VolumeError, match="its newest data is on pi1"):
        house.replicators["pi2"].open("diary")
    house.replicators["pi2"].poll_volume("diary")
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
    pi2.poll_volume("diary")
    assert house.notes["pi2"] == "its data waits for a majority of the voters; silent: pi1, pi3"
    house.up = set(VOTERS)
    pi2.poll_volume("diary")
    assert house.notes["pi2"] == ""
    house.up = {"pi2"}
    pi2.poll_volume("diary")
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
        house.replicators["pi1"].poll_volume("diary")
        assert house.notes["pi1"] == "its disk S5 is not connected"
    house.replicators["pi1"].poll_volume("diary")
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
    monkeypatch.setattr(snapshot_sender, "REFRESH_S", 0)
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


@pytest.mark.parametrize("house", [replace(DIARY, nodes=VOTERS)], ids=[""], indirect=True)
def test_with_three_copies_the_next_holder_sends_the_third_one_only_a_difference(house):
    house.start("pi1").append("a")
    until(lambda: all(["a"] in house.disks[name].copies.values() for name in ("pi2", "pi3")))
    house.until_current(*VOTERS)
    house.cut("pi1")
    parents, send = [], house.disks["pi2"].send
    house.disks["pi2"].send = lambda volume, name, parent: parents.append(parent) or send(volume, name, parent)
    house.start("pi2").append("b")
    until(lambda: ["a", "b"] in house.disks["pi3"].copies.values())
    assert parents
    assert all(parents)


def test_a_current_copy_cannot_be_discarded(house):
    with pytest.raises(VolumeError, match="is current"):
        house.replicators["pi1"].discard("diary")
