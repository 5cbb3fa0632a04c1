"""The spool of a waiting copy, on real file systems: what it has confirmed is what every reader gets."""

import os
import random
import re
import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

import picluster
from picluster.controller.edits.remote import carry
from picluster.core.system.programs import device_of, run
from picluster.errors import VolumeError
from picluster.provision.remote.node import Node
from picluster.volumes.remote.copies import find_newest_data, list_applied
from picluster.volumes.rules.send_streams import pack_pieces, unpack_pieces
from picluster.volumes.rules.snapshots import is_before, list_obsolete_snapshots
from picluster.volumes.system.btrfs import VolumeFiles
from tests.loops import MISSING
from tests.volumes.system.pi import Pi
from tests.volumes.system.random_changes import RandomChanges, describe_tree

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("btrfs", "mke2fs"),
    pytest.mark.skipif(bool(MISSING), reason=f"needs {MISSING}"),
]


class Pair:
    def __init__(self, directory, last, cards=None):
        self.holder = Pi(directory, last).open(1)
        self.successor = Pi(cards or directory, last)
        self.folder = Path(self.holder.volume.path)
        self.top = self.successor.place / "diary"
        self.spool = self.successor.place / "diary.spool"
        self.holder.write(b"base")
        self.confirmed = self.holder.send(self.successor, 1)
        self.trees = {self.confirmed: describe_tree(self.folder)}

    def copy(self, content=None):
        """Play one round, and return whether it was spooled."""
        holder = self.holder
        successor = self.successor
        if content is not None:
            holder.file.write_bytes(content)
        name = holder.files.snapshot(holder.volume, 1)
        self.trees[name] = describe_tree(self.folder)
        base = list_applied(self.top)[-1]
        for pi in (holder, successor):
            pi.files.delete(pi.volume, list_obsolete_snapshots(pi.files.snapshots(pi.volume), [base]))
        stream = unpack_pieces(pack_pieces(holder.files.send(holder.volume, name, base)))
        successor.files.receive(successor.volume, name, stream, base)
        self.confirmed = name
        return successor.files.get_spooled_snapshot(successor.volume) == name

    def damage_block(self, number):
        with self.spool.open("r+b") as file:
            file.seek(number * 4096 + 110)
            file.write(b"rotten")


@pytest.fixture
def last():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def pair(tmp_path, last):
    return Pair(tmp_path, last)


def test_a_round_starts_no_process_and_writes_one_block_to_the_successor(pair, monkeypatch):
    statistics = Path("/sys/block", device_of(pair.successor.place).name, "stat")
    written_bytes = []
    with monkeypatch.context() as patch:
        patch.setattr(subprocess.Popen, "__init__", lambda *words, **_keys: pytest.fail(f"{words} was started"))
        for number in range(8):
            sectors = int(statistics.read_text().split()[6])
            assert pair.copy(b"line %d" % number)
            written_bytes.append((int(statistics.read_text().split()[6]) - sectors) * 512)
    assert min(written_bytes) == 4096


@pytest.mark.parametrize("comparisons", [6, pytest.param(150, marks=pytest.mark.scenario)])
def test_the_copy_equals_the_data_after_random_changes(pair, comparisons):
    chance = random.Random(comparisons)
    changes = RandomChanges(pair.folder, chance)
    spooled = 0
    for _ in range(comparisons):
        for _ in range(chance.randint(1, 9)):
            changes.make_some()
            spooled += pair.copy()
        assert describe_tree(find_newest_data(pair.top).folder) == pair.trees[pair.confirmed]
    assert spooled > 2 * comparisons
    pair.successor.open(2).write(b"after the takeover")
    name = pair.successor.send(pair.holder, 2, pair.confirmed)
    assert describe_tree(pair.holder.place / "diary" / name) == describe_tree(pair.successor.file.parent)


@pytest.mark.parametrize("cuts", [4, pytest.param(80, marks=pytest.mark.scenario)])
def test_a_power_cut_at_any_moment_leaves_all_that_was_confirmed(tmp_path, last, cuts):
    """The card's file is on btrfs, where a reflink copies it in one instant. A card's own cache is not modelled."""
    shelf = tmp_path / "shelf"
    run("truncate", "--size=4G", f"{shelf}.btrfs")
    run("mkfs.btrfs", "--quiet", f"{shelf}.btrfs")
    run("mount", "--mkdir", "-o", "loop,nobarrier", f"{shelf}.btrfs", str(shelf))
    last.callback(run, "umount", "--lazy", str(shelf))
    pair = Pair(tmp_path, last, shelf)
    chance = random.Random(cuts)
    changes = RandomChanges(pair.folder, chance)

    def cut_power(number):
        time.sleep(random.Random(number).uniform(0, 0.2))
        confirmed = pair.confirmed
        run("cp", "--reflink=always", str(pair.successor.place.with_name("card")), str(shelf / f"cut-{number}"))
        return shelf / f"cut-{number}", confirmed

    with ThreadPoolExecutor(1) as pool:
        results = [pool.submit(cut_power, number) for number in range(cuts)]
        while not results[-1].done():
            changes.make_some()
            pair.copy()
            if chance.random() < 0.3:
                pair.successor.files.apply_spool(pair.successor.volume)
    for card, confirmed in (result.result() for result in results):
        with ExitStack() as booted:
            pi = Pi(shelf, booted, card)
            pi.files.prepare(pi.volume)
            position = pi.files.position(pi.volume)
            assert not is_before(position, confirmed)
            assert describe_tree(pi.open(2).file.parent) == pair.trees[position]


def test_every_reader_gets_what_is_in_the_spool(pair, last):
    pi = pair.successor
    assert pair.copy(b"listed")
    assert find_newest_data(pair.top, applies=False).position == pair.confirmed
    assert VolumeFiles(pi.place).position(pi.volume) == pair.confirmed
    assert list_applied(pair.top) == ["1-1"], "asking writes nothing"
    arrived_s = pi.files.copied_at(pi.volume)
    assert Path(pi.files.keep_snapshot(pi.volume, pair.confirmed), "file").read_bytes() == b"listed"
    assert pi.files.copied_at(pi.volume) == pytest.approx(arrived_s, abs=1e-4)
    assert pair.copy(b"without its base")
    pi.files.delete(pi.volume, list_applied(pair.top))
    assert (pair.top / pair.confirmed / "file").read_bytes() == b"without its base"
    assert pair.copy(b"carried")
    unmounted = pi.after_a_power_cut()
    folder = last.enter_context(carry.open_volume_data(Node(), unmounted.place, "diary", "btrfs"))
    assert (folder / "file").read_bytes() == b"carried"


def test_no_other_module_looks_for_complete_snapshots():
    sources = Path(picluster.__file__).parent.rglob("*.py")
    assert {path.name for path in sources if re.search(r"\.done[\"']", path.read_text())} == {
        "copies.py",
        "btrfs.py",
        "subvolumes.py",
    }


def test_damage_counts_only_in_the_last_record_and_then_nothing_older_is_opened(pair):
    pi = pair.successor
    assert all([pair.copy(b"first"), pair.copy(b"second")])
    pair.damage_block(0)
    assert (find_newest_data(pair.top).folder / "file").read_bytes() == b"second"
    assert all([pair.copy(b"third"), pair.copy(b"fourth")])
    pair.damage_block(1)
    with pytest.raises(VolumeError, match=r"1-5 in .*diary\.spool cannot be used: its record is damaged"):
        pi.open(2)
    assert pi.files.has_damaged_spool(pi.volume)
    assert "1-5" not in pi.files.snapshots(pi.volume)
    pair.holder.send(pi, 1, "1-3")
    assert pi.open(2).file.read_bytes() == b"fourth"


def test_records_of_other_data_with_the_same_names_do_not_count(pair):
    pi = pair.successor
    assert pair.copy(b"given up")
    records = pair.spool.read_bytes()
    pi.files.delete(pi.volume, pi.files.snapshots(pi.volume))
    pi.files.receive(pi.volume, "1-1", pair.holder.files.send(pair.holder.volume, "1-1", None))
    pair.spool.write_bytes(records)
    assert pi.files.snapshots(pi.volume) == VolumeFiles(pi.place).snapshots(pi.volume) == ["1-1"]


def test_a_snapshot_is_applied_when_that_is_cheaper_or_frees_space(pair):
    film = pair.folder / "films/film"

    def replace_film():
        film.with_name("small").write_bytes(b"small")
        film.with_name("small").replace(film)

    for delete in (film.unlink, lambda: os.truncate(film, 10), replace_film, lambda: shutil.rmtree(film.parent)):
        film.parent.mkdir(exist_ok=True)
        film.write_bytes(os.urandom(5_000_000))
        assert not pair.copy()
        assert pair.copy(os.urandom(10))
        delete()
        assert not pair.copy()
    outcomes = [pair.copy(os.urandom(100_000 * number)) for number in range(1, 4)]
    assert outcomes == [True, True, False]


def test_a_full_card_costs_no_copy(pair):
    subprocess.run(["fallocate", "--length=1G", pair.successor.place / "filler"], check=False, capture_output=True)
    assert not pair.copy(b"applied instead")
    assert pair.successor.open(2).file.read_bytes() == b"applied instead"


def test_the_holder_still_has_the_confirmed_snapshot_after_a_power_cut(pair):
    pair.copy(b"last")
    pi = pair.holder.after_a_power_cut()
    pi.files.prepare(pi.volume)
    assert pi.files.snapshots(pi.volume)[-1] == pair.confirmed


@pytest.mark.parametrize("is_readable", [True, False])
def test_a_damaged_spool_stays_known_after_a_restart_until_a_snapshot_replaces_it(pair, is_readable):
    pi = pair.successor
    assert pair.copy(b"confirmed")
    if is_readable:
        pair.damage_block(0)
        with pytest.raises(VolumeError):
            pi.files.apply_spool(pi.volume)
    else:
        pair.spool.unlink()
        pair.spool.symlink_to(pair.top)
    pi.files = VolumeFiles(pi.place, "pi1")
    with pytest.raises(VolumeError, match="cannot be used"):
        pi.open(2)
    with pytest.raises(OSError, match=r"diary\.spool"):
        find_newest_data(pair.top)
    assert [pair.copy(b"sent again"), pair.copy(b"spooled again")] == [False, True]
    assert pi.open(2).file.read_bytes() == b"spooled again"


def test_a_record_that_lands_after_a_takeover_means_nothing(pair):
    pi = pair.successor.open(2)
    pair.copy(b"too late")
    assert pi.open(2).file.read_bytes() == b"base"
    assert pi.files.snapshot(pi.volume, 2) == "2-1"


def test_a_replicator_that_ends_leaves_nothing_in_the_spool(pair):
    assert pair.copy(b"before")
    pair.successor.files.end_spooling(pair.successor.volume)
    assert list_applied(pair.top)[-1] == pair.confirmed
    assert not pair.copy(b"meanwhile")
