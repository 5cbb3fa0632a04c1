"""A replica across the restart of the writer's replicator, as in an upgrade or after a change of nodes."""

import pytest

from picluster.core.measures import NS_PER_S
from picluster.core.model.volume_notes import confirmed_note_name
from picluster.errors import DataElsewhereError
from tests.volumes.daemon.simulation import KEEP_S, World


@pytest.fixture
def world():
    """pi1 writes, and pi2's replica is six seconds old."""
    made = World(0)
    made.start("pi1")
    made.work(is_calm=True)
    return made


def restart(world, *, is_clean=True):
    if is_clean:
        world.copies["pi1"].release(world.volume)
    world.boot("pi1")
    world.copies["pi1"].open(world.volume)
    world.sender = world.copies["pi1"]._senders["diary"]
    world.sender.record()


def test_it_can_take_over_before_the_next_transfer(world):
    restart(world)
    world.cut("pi1")
    world.start("pi2")
    assert world.holder == "pi2"


@pytest.mark.parametrize("restarts", [1, 3])
def test_it_does_not_become_younger(world, restarts):
    for _ in range(restarts):
        restart(world)
    assert "pi2" in world.sender.writer.current
    world.now_ns += KEEP_S * NS_PER_S * 4 // 10
    world.sender.record()
    world.cut("pi1")
    world.holder = "pi2"
    with pytest.raises(DataElsewhereError):
        world.open("pi2")


def test_its_age_is_unknown_after_a_crash(world):
    restart(world)
    restart(world, is_clean=False)
    assert world.sender.writer.current == ("pi1",)


def test_its_age_is_unknown_if_the_volume_did_not_stay_mounted(world):
    world.copies["pi1"].release(world.volume)
    world.disks["pi1"].mounted = False
    restart(world, is_clean=False)
    assert world.sender.writer.current == ("pi1",)


def test_a_replica_that_the_voters_have_dropped_stays_out(world):
    world.copies["pi1"].release(world.volume)
    world.majorities["pi1"].write(world.volume, world.sender.writer, ("pi1",))
    restart(world, is_clean=False)
    assert world.sender.writer.current == ("pi1",)


@pytest.mark.parametrize("text", ["", "1", "1 pi2", "1 pi2=soon", "\0\0"])
def test_an_unreadable_note_counts_as_none(world, text):
    world.notes["pi1"][confirmed_note_name("diary")] = text.replace("1", str(world.sender.writer.turn))
    restart(world, is_clean=False)
    assert world.sender.writer.current == ("pi1",)
