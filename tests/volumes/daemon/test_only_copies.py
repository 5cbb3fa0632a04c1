"""Which of the data that a returning node sets aside may expire. The simulation checks that no older write does."""

from dataclasses import replace
from itertools import count

import pytest

from picluster.volumes.rules.kept_names import WITHIN_KEEP
from picluster.volumes.rules.lineage import Lineage, is_loss_within_keep
from picluster.volumes.rules.record import TURNS_OF_AN_EPOCH
from tests.volumes.daemon.simulation import FAULTS, World


def two_copies():
    world = next(world for seed in count() if (len((world := World(seed)).volume.nodes), len(world.voters)) == (2, 3))
    world.start("pi1")
    world.work(is_calm=True)
    return world


def return_pi1(world):
    world.boot("pi1")
    world.work(is_calm=True)
    world.work(is_calm=True)
    return world.disks["pi1"].kept_prefixes


@pytest.mark.slow
def test_no_pulled_plug_leaves_data_that_asks_for_a_decision():
    worlds = [World(seed, ("power", "pulled_plug", "stalled_start")).run() for seed in range(20)]
    prefixes = [prefix for world in worlds for disk in world.disks.values() for prefix in disk.kept_prefixes]
    assert len(prefixes) > 20
    assert set(prefixes) == {WITHIN_KEEP}


@pytest.mark.slow
@pytest.mark.parametrize("faults", [(*FAULTS, "pulled_plug"), ("power", "pulled_plug", "accept", "lost_votes")], ids=len)
def test_with_other_faults_some_data_stays_and_some_expires(faults):
    worlds = [World(seed, faults).run() for seed in range(20)]
    assert {prefix for world in worlds for disk in world.disks.values() for prefix in disk.kept_prefixes} == {
        "",
        WITHIN_KEEP,
    }


def test_writes_stay_that_an_accepted_copy_lacks_although_no_snapshot_was_taken_of_them():
    world = two_copies()
    world.cut("pi2")
    for _ in range(20):
        world.work(is_calm=True)
    world.boot("pi2")
    world.cut("pi1")
    world.accept("pi2")
    assert return_pi1(world) == [""]


@pytest.mark.parametrize("is_recorded_later", [False, True])
def test_writes_stay_if_the_voters_never_heard_that_the_successor_was_behind(is_recorded_later):
    world = two_copies()
    world.loss, world.stalled = 1.0, "pi2"
    for _ in range(3):
        world.work(is_calm=True)
    world.loss, world.stalled = 0.0, ""
    if is_recorded_later:
        world.work(is_calm=True)
        world.disks["pi1"].live.append("last")
        world.last_seconds.add("last")
    world.cut("pi1")
    world.start("pi2")
    assert return_pi1(world) == [WITHIN_KEEP * is_recorded_later]


def test_the_extent_is_unknown_after_a_recovery_an_empty_start_or_a_takeover_by_an_earlier_release():
    lineage = Lineage("3f9a").continue_from("4-7", "3f9a", recorded_turn=4)
    assert is_loss_within_keep(Lineage(), 4, lineage, 5)
    assert not is_loss_within_keep(Lineage(), 3, lineage, 5)
    assert not is_loss_within_keep(Lineage(), 4, lineage, 2 * TURNS_OF_AN_EPOCH + 1)
    assert not is_loss_within_keep(Lineage(), 4, replace(lineage, within_keep_from=0), 5)
    assert not is_loss_within_keep(Lineage(), 4, Lineage(replaces_turn=4).continue_from("", "", recorded_turn=4), 5)
