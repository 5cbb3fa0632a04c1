"""What rounds cost and when they start early, in virtual time: spools, changes after a quiet time, and short space."""

import itertools
from dataclasses import replace

import pytest

from picluster.core.conditions.reasons import Code
from picluster.core.conditions.volume_status import build_copy_reasons
from picluster.core.measures import NS_PER_S
from picluster.errors import DataElsewhereError, VolumeError, VolumeFullError
from picluster.volumes.rules.kept_names import WITHIN_KEEP
from tests.volumes.daemon.house import Disk
from tests.volumes.daemon.simulation import World


class Home:
    def __init__(self, keep_s=60, nodes=2, kind=World):
        self.world = world = next(world for world in map(kind, itertools.count()) if len(world.volume.nodes) == nodes)
        world.volume = replace(world.volume, copy_s=keep_s)
        self.disks = world.disks
        world.start("pi1")
        self.play(2)

    def write(self, line=None):
        self.disks[self.world.holder].live.append(line or self.world.now_ns)

    def play(self, seconds, write_every_s=0):
        world = self.world
        for second in range(seconds):
            if write_every_s and second % write_every_s == 0:
                self.write()
            world.now_ns += NS_PER_S
            world.sender._rounds._react_to_changes()
            for peer, copy in world.sender._turn.copies.items():
                if world.sender._rounds._is_due(copy):
                    world.sender.send(peer)
            assert world.sender.record()

    def is_copied(self):
        world = self.world
        return all(world.data_of(name) == world.data_of(world.holder) for name in world.volume.nodes if name in world.up)

    def count_snapshots(self):
        return int(self.disks["pi1"].snapshots(None)[-1].partition("-")[2])


@pytest.mark.parametrize("nodes", [2, 3])
@pytest.mark.parametrize("quiet_s", range(100, 145, 4))
def test_a_change_after_a_quiet_time_is_copied_within_seconds(nodes, quiet_s):
    home = Home(nodes=nodes)
    home.play(100, write_every_s=1)
    home.play(quiet_s)
    home.write()
    home.play(3)
    assert home.is_copied()


def test_so_are_a_few_changes_in_a_row():
    home = Home()
    home.play(300)
    for _ in range(4):
        home.play(5, write_every_s=5)
        assert home.is_copied()


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [2, 3])
@pytest.mark.parametrize("write_every_s", [1, 5, 13, 30, 44, 50])
def test_no_way_of_writing_takes_more_than_a_snapshot_in_45_seconds(nodes, write_every_s):
    home = Home(nodes=nodes)
    home.play(1800, write_every_s)
    assert 35 <= home.count_snapshots() <= 1800 // 45 + 6
    assert home.disks["pi2"].applications <= 8
    assert len(home.disks["pi1"].copies) <= 2
    assert set(home.world.sender.writer.current) == set(home.world.volume.nodes)


def test_the_age_of_a_copy_counts_from_the_first_change_that_it_lacks():
    home = Home()
    home.play(30)
    assert home.world.sender.state()["copies_s"] == {"pi2": 0}
    home.play(12, write_every_s=1)
    assert home.world.sender.state()["copies_s"]["pi2"] > 3


def test_the_first_snapshot_of_a_version_and_the_last_one_of_a_turn_are_applied():
    home = Home(keep_s=10)
    home.play(10, write_every_s=1)
    assert home.disks["pi2"].in_spool
    home.write("update")
    home.play(5)
    assert home.is_copied()
    assert not home.disks["pi2"].in_spool
    home.play(20, write_every_s=20)
    assert home.disks["pi2"].in_spool
    home.world.sender.close()
    home.world.sender.send("pi2")
    assert not home.disks["pi2"].in_spool


def test_the_data_from_before_a_trial_is_copied_at_once_although_the_volume_stays_open():
    home = Home()
    home.play(300, write_every_s=1)
    assert not home.is_copied()
    home.disks["pi1"].trial_s = 0.0
    home.play(1)
    assert home.is_copied()


def judge_copies(home):
    """Return the age of the oldest copy, and the codes of what `ps` says about the copies."""
    state = home.world.copies["pi1"].state(home.world.volume)
    return max(state["copies_s"].values()), [reason.code for reason in build_copy_reasons(home.world.volume.nodes, state)]


def play_trial(home, seconds):
    home.disks["pi1"].trial_s = 0.0
    home.play(1 + seconds)


@pytest.mark.parametrize("nodes", [2, 3])
@pytest.mark.parametrize(("seconds", "codes"), [(8, []), (11, [Code.TRIAL_NOT_COPIED]), (600, [Code.TRIAL_NOT_COPIED])])
def test_a_copy_is_as_old_as_the_trial_whose_writes_it_lacks(nodes, seconds, codes):
    home = Home(keep_s=10, nodes=nodes)
    home.play(30, write_every_s=1)
    play_trial(home, seconds)
    assert judge_copies(home) == (seconds, codes)
    assert len(home.world.sender.writer.current) == nodes, "the earlier version can still take over"


@pytest.mark.parametrize("has_passed", [True, False])
def test_a_copy_is_fresh_again_as_soon_as_a_trial_has_ended_and_its_data_has_arrived(has_passed):
    home = Home(keep_s=60)
    play_trial(home, 100)
    home.disks["pi1"].trial_s = None
    home.disks["pi1"].live += ["update"] * has_passed
    home.world.sender._rounds._react_to_changes()
    assert judge_copies(home) == (100, [Code.TRIAL_NOT_COPIED])
    home.play(1)
    assert judge_copies(home) == (0, [])


@pytest.mark.parametrize(("is_copied", "prefix"), [(False, ""), (True, WITHIN_KEEP)])
def test_the_writes_of_a_long_trial_never_expire_if_the_power_goes_before_they_are_copied(is_copied, prefix):
    home = Home(keep_s=10)
    world = home.world
    play_trial(home, 30)
    home.disks["pi1"].trial_s = None
    home.write("update")
    home.play(int(is_copied))
    home.write("last")
    world.last_seconds.add("last")
    world.cut("pi1")
    world.start("pi2")
    world.boot("pi1")
    world.work(is_calm=True)
    world.work(is_calm=True)
    assert home.disks["pi1"].kept_prefixes == [prefix]


@pytest.mark.parametrize("seconds", range(10, 55, 5))
def test_no_node_needs_a_whole_copy_after_a_takeover(seconds):
    """A rehearsal has applied one spool out of turn, and the last round reaches one node only."""
    home = Home(keep_s=10, nodes=3)
    world = home.world
    home.play(12, write_every_s=1)
    home.disks["pi3"].apply_spool(world.volume)
    home.play(seconds, write_every_s=1)
    world.now_ns += 2 * NS_PER_S
    world.sender.send("pi2")
    world.cut("pi1")
    world.start("pi2")
    home.play(30, write_every_s=1)
    world.boot("pi1")
    home.play(10)
    assert home.is_copied()
    assert home.disks["pi2"].whole_copies == 0


def test_a_damaged_spool_is_sent_again_or_needs_the_consent_of_the_owner():
    home = Home(keep_s=10)
    world = home.world
    home.play(10, write_every_s=10)
    home.disks["pi2"].is_rotten = True
    with pytest.raises(DataElsewhereError):
        world.copies["pi2"]._apply_spool(world.volume)
    home.play(5)
    assert home.is_copied()
    home.play(10, write_every_s=10)
    home.disks["pi2"].is_rotten = True
    world.cut("pi1")
    world.start("pi2")
    assert not world.holder
    with pytest.raises(DataElsewhereError, match="newest data is lost"):
        world.copies["pi2"].check_usability(world.volume)
    world.accept("pi2")
    assert len(home.disks["pi2"].live) == 1


@pytest.mark.parametrize(
    ("percents", "gives_way"), [((10, 60), False), ((90, 90, 91), False), ((61, 65, 69, 73), True), ((99, 99), True)]
)
def test_snapshots_for_an_absent_pi_give_way_only_when_the_service_needs_the_space(percents, gives_way):
    home = Home()
    disk = home.disks["pi1"]
    disk.used_percent = percents[0]
    home.play(20, write_every_s=1)
    home.world.cut("pi2")
    home.play(60)
    held = set(disk.copies)
    for disk.used_percent in percents:
        home.play(2, write_every_s=1)
    assert held.isdisjoint(disk.copies) is gives_way
    home.world.boot("pi2")
    home.play(10)
    assert home.is_copied()
    assert disk.whole_copies == 1 + gives_way


def test_short_space_starts_a_round_for_a_pi_that_answers():
    home = Home()
    home.disks["pi1"].used_percent = 60
    home.play(20, write_every_s=1)
    assert not home.is_copied()
    home.disks["pi1"].used_percent = 75
    home.play(1)
    assert home.is_copied()
    assert home.disks["pi1"].whole_copies == 1


def outgrow_successor(home):
    """pi2 returns after its snapshots have given way, and no whole copy fits beside its old one. Returns the attempts."""
    successor = home.disks["pi2"]
    home.play(70, write_every_s=70)
    home.world.cut("pi2")
    home.play(60)
    for home.disks["pi1"].used_percent in (61, 80):
        home.play(2, write_every_s=1)
    attempts = []

    def receive_if_empty(*arguments):
        if successor.copies:
            attempts.append(arguments)
            raise VolumeFullError("No space left on device")
        return Disk.receive(successor, *arguments)

    successor.receive = receive_if_empty
    successor.used_percent = 61
    home.world.boot("pi2")
    return attempts


@pytest.mark.parametrize("fix", ["space on pi1", "space on pi2", "discard"])
def test_the_only_copy_stays_usable_while_a_new_one_waits_for_space(fix):
    home = Home()
    attempts = outgrow_successor(home)
    old_data = home.world.data_of("pi2")
    home.play(3600, write_every_s=5)
    assert len(attempts) == 4
    assert home.world.data_of("pi2") == old_data != []
    assert home.count_snapshots() < 120
    assert "picluster volumes discard diary --node pi2" in home.world.sender.state()["problems"]["pi2"]
    if fix == "discard":
        home.world.copies["pi2"].discard(home.world.volume)
    else:
        del home.disks["pi2"].receive
        home.disks[fix[-3:]].used_percent = 20
    home.play(50)
    assert home.is_copied()


def test_not_even_the_owner_discards_a_copy_while_the_newer_data_does_not_answer():
    home = Home()
    outgrow_successor(home)
    home.play(100, write_every_s=5)
    home.world.cut("pi1")
    with pytest.raises(VolumeError, match="pi2 keeps its copy"):
        home.world.copies["pi2"].discard(home.world.volume)
    home.world.accept("pi2")
    assert len(home.disks["pi2"].live) == 1


def test_an_outdated_copy_gives_way_by_itself_if_a_third_node_is_current():
    home = Home(nodes=3)
    attempts = outgrow_successor(home)
    home.play(200, write_every_s=200)
    assert len(attempts) == 2
    assert home.is_copied()


def test_the_data_of_an_update_is_sent_at_once_even_for_a_steady_writer():
    home = Home()
    home.play(20, write_every_s=1)
    home.write("update")
    home.play(1)
    assert home.is_copied()


def test_one_failed_round_costs_no_whole_copy_and_a_round_for_room_keeps_no_base():
    home = Home()
    disk = home.disks["pi1"]
    disk.used_percent = 72
    home.world.cut("pi2")
    home.play(4, write_every_s=1)
    disk.used_percent = 80
    home.play(2, write_every_s=1)
    home.world.boot("pi2")
    home.play(10)
    assert disk.whole_copies == 1
    disk.used_percent = 99
    home.play(1, write_every_s=1)
    assert len(disk.copies) == 1


def test_the_cause_of_a_damaged_spool_is_logged_once_also_after_a_boot():
    world = Home().world
    world.disks["pi2"].is_damaged = True
    lines = []
    copies = world.copies_kind(replace(world.copies["pi2"]._node, log=lines.append), world.majorities["pi2"])
    for _ in range(2):
        with pytest.raises(DataElsewhereError):
            copies.check_usability(world.volume)
    assert lines == ["diary: its record is damaged"]
