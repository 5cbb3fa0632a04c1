"""Old, new and foreign cards under the replicators of three nodes, on real file systems."""

import time
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from picluster.core.system.programs import run, unmount
from picluster.errors import DataElsewhereError, DataLostError, DataMisplacedError, VolumeError, VolumeWaitsError
from picluster.volumes.daemon.daemon import Replicator
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.rules import messages
from picluster.volumes.rules.record import Record
from picluster.volumes.system.mount_checks import check_place
from picluster.volumes.system.record_file import RecordFile
from tests.support.notes import sentences
from tests.volumes.daemon.house import VOTERS, by_wire, until
from tests.volumes.system import test_btrfs
from tests.volumes.system.pi import Pi

pytestmark, last = test_btrfs.pytestmark, test_btrfs.last
patiently = partial(until, most_s=90.0)


class House:
    def __init__(self, directory, last):
        self.new_card = partial(Pi, directory, last)
        self.pis, self.records, self.replicators, self.notes = {}, {}, {}, {}
        self.epochs, self.voters = dict.fromkeys(VOTERS, 1), dict.fromkeys(VOTERS, VOTERS)
        self.holder, self.kept, self.running = None, [], ()
        for name in VOTERS:
            self.boot(name, self.new_card())

    def boot(self, name, pi):
        self.pis[name], self.records[name] = pi, RecordFile(pi.place / "records.json")
        self.replicators[name] = Replicator(
            LocalNode(
                name,
                lambda: self.voters[name],
                lambda: {"diary": replace(pi.volume, copy_s=600)},
                pi.files,
                None,
                self.records[name],
                partial(self.call, name),
                lambda _volume: time.monotonic_ns() + 10**9 if self.holder is pi else 0,
                time.monotonic_ns,
                print,
                lambda note, text: self.notes.update({(name, note): sentences(text)}),
                lambda _volume: None,
                pytest.fail,
                users=lambda _volume: self.running,
                report_kept=lambda _volume, place: self.kept.append(Path(place)),
                check_place=partial(check_place, pi.place),
                epoch=lambda: self.epochs[name],
            )
        )

    def call(self, sender, to, request, pieces=()):
        if not {sender, to} <= self.replicators.keys():
            raise VolumeError(f"{to} does not answer")
        answer = self.replicators[to].answer(messages.read_request(by_wire(request)), iter(pieces))
        return messages.read_answer(request, by_wire(answer))

    def cut(self, name):
        """Returns its card."""
        pi, replicator = self.pis[name], self.replicators.pop(name)
        self.holder = None if self.holder is pi else self.holder
        card = pi.after_a_power_cut()
        if name in pi.volume.nodes:
            replicator.close("diary")
        return card

    def start(self, name):
        self.holder = self.pis[name]
        self.replicators[name].open("diary")
        return self.holder

    def write(self, name, data):
        """Returns when the other node has it, and all voters that are on know that: a test may take any two cards."""
        other = "pi2" if name == "pi1" else "pi1"
        self.pis[name].write(data)
        self.replicators[name].send_to("diary", other, print)
        patiently(lambda: other in self.state(name)["current"])
        patiently(lambda: all(other in self.records[voter].read("diary").current for voter in self.voters_on(name)))

    def voters_on(self, name):
        return self.replicators.keys() & set(self.voters[name])

    def stop(self, name):
        self.replicators[name].close("diary")
        patiently(lambda: not self.notes.get((name, "diary.closing")))
        self.holder = None

    def note(self, name):
        self.replicators[name].poll_volume("diary")
        return self.notes[name, "diary"]

    def state(self, name):
        return self.replicators[name].state()["diary"]


@pytest.fixture
def house(tmp_path, last):
    made = House(tmp_path, last)
    yield made
    made.holder = None
    for name in ("pi1", "pi2"):
        with suppress(KeyError):
            made.replicators.pop(name).close("diary")


def january(house):
    """Returns images of all cards from January. The house has gone on until June."""
    house.start("pi1")
    house.write("pi1", b"January")
    images = {name: pi.after_a_power_cut() for name, pi in house.pis.items()}
    house.write("pi1", b"March")
    house.write("pi1", b"June")
    return images


@pytest.mark.parametrize(("old", "other"), [("pi1", "pi2"), ("pi2", "pi1")])
def test_an_old_card_is_no_successor_and_gets_the_newer_data(house, old, other):
    images = january(house)
    identity = house.state("pi1")["identity"]
    cards = {name: house.cut(name) for name in VOTERS} | {old: images[old]}
    for name, card in cards.items():
        house.boot(name, card)
    with pytest.raises(DataElsewhereError, match=f"newest data is on {other}"):
        house.start(old)
    assert (house.note(old), house.note(other)) == (f"its newest data is on {other}", "")
    assert house.start(other).file.read_bytes() == b"June"
    house.write(other, b"July")
    house.stop(other)
    assert house.start(old).file.read_bytes() == b"July"
    assert house.state(old)["identity"] == identity


def test_the_record_shows_an_old_card_while_the_newer_copy_is_off_and_a_user_may_accept_it(house):
    images = january(house)
    identity = house.state("pi1")["identity"]
    house.stop("pi1")
    patiently(lambda: house.records["pi3"].read("diary").floor == house.pis["pi2"].files.position(house.pis["pi2"].volume))
    june = house.cut("pi2")
    house.cut("pi1")
    house.boot("pi1", images["pi1"])
    assert house.note("pi1") == "its newest data is on pi2"
    before = house.records["pi3"].read("diary")
    with pytest.raises(VolumeError, match="Nothing has changed"):
        house.replicators["pi1"].accept("diary")
    assert house.records["pi3"].read("diary") == before
    house.holder = house.pis["pi1"]
    house.replicators["pi1"].accept("diary")
    assert house.start("pi1").file.read_bytes() == b"January"
    assert house.state("pi1")["identity"] == identity
    house.boot("pi2", june)
    patiently(lambda: "pi2" in house.state("pi1")["current"])
    assert [(kept / "file").read_bytes() for kept in house.kept] == [b"June"]


def test_if_only_older_copies_are_left_all_nodes_name_the_best_one(house):
    images = january(house)
    june = house.cut("pi2")
    house.pis["pi1"].write(b"July")
    house.stop("pi1")
    house.cut("pi1")
    house.boot("pi1", images["pi1"])
    house.boot("pi2", june)
    # Otherwise two voters know nothing of July, and they are a majority whenever pi3 answers last.
    house.records["pi2"].write("diary", house.records["pi3"].read("diary"))
    told = "its newest data is lost. To use the older copy on pi2: sudo picluster volumes accept diary"
    assert (house.note("pi1"), house.note("pi2")) == (told, told)


def test_lost_data_waits_for_a_user_and_a_card_that_is_found_later_is_set_aside(house):
    house.pis["pi1"].file.parent.mkdir()
    house.start("pi1")
    house.write("pi1", b"years")
    with pytest.raises(VolumeError, match="has not been lost"):
        house.replicators["pi2"].start_empty("diary")
    identity, found = house.state("pi1")["identity"], house.cut("pi1")
    house.cut("pi2")
    house.boot("pi2", house.new_card())
    house.boot("pi1", house.new_card())
    house.pis["pi2"].file.parent.mkdir()
    house.pis["pi2"].file.write_bytes(b"of the first day")
    for name in ("pi1", "pi2"):
        assert (
            house.note(name) == "its data is lost: picluster restore, or on its Pi: sudo picluster volumes start-empty diary"
        )
        assert house.state(name)["lost"]
        with pytest.raises(DataLostError):
            house.start(name)
        with pytest.raises(VolumeError, match="no copy"):
            house.replicators[name].accept("diary")
    house.holder = None
    house.replicators["pi2"].start_empty("diary")
    assert (house.note("pi1"), house.note("pi2")) == ("its newest data is on pi2", "")
    with pytest.raises(VolumeError, match="may still have its data"):
        house.replicators["pi1"].start_empty("diary")
    house.cut("pi1")
    house.boot("pi1", found)
    assert not house.start("pi2").file.exists()
    assert house.state("pi2")["identity"] != identity
    house.write("pi2", b"anew")
    assert [(kept / "file").read_bytes() for kept in house.kept] == [b"years"]
    house.stop("pi2")
    assert house.start("pi1").file.read_bytes() == b"anew"


def test_a_restore_of_lost_data_goes_on_with_its_identity(house):
    house.start("pi1")
    house.write("pi1", b"years")
    identity = house.state("pi1")["identity"]
    for name in ("pi1", "pi2"):
        house.cut(name)
        house.boot(name, house.new_card())
    house.replicators["pi1"].start_empty("diary", identity)
    house.start("pi1")
    house.write("pi1", b"years")
    assert (house.state("pi1")["identity"], house.note("pi2"), house.kept) == (identity, "", [])


def test_copies_and_records_of_0_3_0_get_an_identity_and_keep_their_data(house):
    first, second = house.pis["pi1"].open(3), house.pis["pi2"]
    first.write(b"earlier")
    first.send(second, 3)
    for records in house.records.values():
        records.write("diary", Record(3, 2, "pi1", ("pi1", "pi2")))
    assert house.note("pi2") == ""
    house.holder = first
    house.replicators["pi1"].resume("diary")
    assert first.file.read_bytes() == b"earlier"
    house.write("pi1", b"later")
    identity = house.state("pi1")["identity"]
    assert identity == second.files.lineage(second.volume).identity != ""
    assert not house.kept


def test_a_node_without_the_lease_writes_no_record(house):
    with pytest.raises(VolumeWaitsError, match="lease"):
        house.replicators["pi1"].open("diary")
    assert {records.read("diary") for records in house.records.values()} == {Record()}


def test_a_mount_of_the_owner_is_neither_used_nor_unmounted(house, last):
    house.start("pi1")
    house.write("pi1", b"first day")
    house.stop("pi1")
    pi = house.pis["pi1"]
    run("mount", "-t", "tmpfs", "tmpfs", pi.volume.path)
    last.callback(unmount, Path(pi.volume.path))
    pi.write(b"on the owner's disk")
    assert house.note("pi1").startswith(f"something else is mounted at {pi.volume.path}")
    with pytest.raises(DataMisplacedError):
        house.start("pi1")
    house.replicators["pi1"].close("diary")
    assert pi.file.read_bytes() == b"on the owner's disk"
    house.running = ("diary",)  # 0.3.0 has started it there
    with pytest.raises(DataMisplacedError):
        house.replicators["pi1"].resume("diary")
    with pytest.raises(DataElsewhereError, match="is on pi1"):
        house.start("pi2")


def test_data_of_the_other_kind_is_not_passed_over(house):
    first, second = house.pis["pi1"], house.pis["pi2"]
    run("mke2fs", "-q", "-t", "ext4", str(first.place / "diary.drbd"), "4M")
    assert "a different `keep` mode, in diary.drbd" in house.note("pi1")
    with pytest.raises(DataMisplacedError):
        house.start("pi1")
    assert not (first.place / "diary.btrfs").exists()
    check_place(first.place, replace(first.volume, copy_s=0, mirrored=True))

    (second.place / "diary.drbd").write_bytes(bytes(4_096))  # a mirror that never began
    second.open(1).files.close(second.volume)
    check_place(second.place, second.volume)
    with pytest.raises(DataMisplacedError, match=r"diary\.btrfs"):
        check_place(second.place, replace(second.volume, copy_s=0, mirrored=True))


# ── after a recovery ────────────────────────────────────────────────────────────────────────────────────────────────────


def recovered(house, name, card):
    house.epochs[name], house.voters[name] = 1_800_000_000, ("pi2",)
    house.boot(name, card)


def switched_off(house, name):
    """Returns its own card, and no image of it: btrfs would have to tell a dozen file systems with one UUID apart."""
    pi, replicator = house.pis[name], house.replicators.pop(name)
    house.holder = None if house.holder is pi else house.holder
    if name in pi.volume.nodes:
        replicator.close("diary")
    return pi


def test_what_nodes_write_after_they_were_given_up_is_set_aside_however_often_they_start(house):
    january(house)
    cards = {name: switched_off(house, name) for name in VOTERS}
    recovered(house, "pi2", cards["pi2"])
    assert house.start("pi2").file.read_bytes() == b"June"
    house.pis["pi2"].write(b"July, on the survivor")
    house.stop("pi2")
    cards["pi2"] = switched_off(house, "pi2")
    for _ in range(3):
        for name in ("pi1", "pi3"):
            house.boot(name, cards[name])
        house.start("pi1").write(b"July, elsewhere")
        house.stop("pi1")
        cards |= {name: switched_off(house, name) for name in ("pi1", "pi3")}
    for name in ("pi1", "pi3"):
        house.boot(name, cards[name])
    assert cards["pi1"].files.turn(cards["pi1"].volume) == 4
    recovered(house, "pi2", cards["pi2"])
    assert house.start("pi2").file.read_bytes() == b"July, on the survivor"
    house.write("pi2", b"August")
    assert [(place / house.pis["pi1"].file.name).read_bytes() for place in house.kept] == [b"July, elsewhere"]

    # With the survivor's data and the old inventory, it begins no turn whose name the survivor will use.
    house.stop("pi2")
    cards = {name: switched_off(house, name) for name in ("pi1", "pi2")}
    house.boot("pi1", cards["pi1"])
    house.holder = house.pis["pi1"]
    with pytest.raises(VolumeWaitsError, match="epoch 1800000000"):
        house.replicators["pi1"]._copies.open(house.pis["pi1"].volume)


def test_data_is_lost_once_the_silent_node_that_has_it_is_given_up(house):
    january(house)
    cards = {name: house.cut(name) for name in VOTERS}
    house.boot("pi3", cards["pi3"])
    house.boot("pi2", house.new_card())
    house.records["pi2"].write("diary", house.records["pi3"].read("diary"))
    house.note("pi2")
    assert "lost" not in house.state("pi2")
    recovered(house, "pi2", house.pis["pi2"])
    house.note("pi2")
    assert house.state("pi2")["lost"]
