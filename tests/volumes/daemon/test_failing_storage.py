"""What becomes of the record when the holder's storage fails, and when a damaged copy is dropped."""

import threading
import time

import pytest

from picluster.errors import VolumeError
from tests.volumes.daemon.house import House, until

pytestmark = pytest.mark.slow


@pytest.fixture
def house():
    made = House()
    made.start("pi1").append("saved")
    until(lambda: ["saved"] in made.disks["pi2"].copies.values())
    made.until_current("pi1", "pi2")
    yield made
    made.holder = ""


@pytest.fixture
def hang(house):
    """Snapshots on pi1 do not return from now on. Returns when the last one that pi2 has got was taken."""
    hangs, released = threading.Event(), threading.Event()

    def snapshot(_volume, _turn):
        hangs.set()
        released.wait()
        raise VolumeError("the storage hung")

    def begin():
        house.disks["pi1"].snapshot = snapshot
        assert hangs.wait(60)
        now_ns = time.monotonic_ns()
        return now_ns - round(house.replicators["pi1"].state()["diary"]["copies_s"]["pi2"] * 1e9)

    yield begin
    released.set()


def test_the_copy_that_was_current_when_the_storage_began_to_hang_takes_over(house, hang):
    began_ns = hang()
    house.until_current("pi1")
    house.failed_ns = began_ns
    house.until_current("pi1", "pi2")
    house.stop("pi1")
    house.cut("pi1")
    assert house.start("pi2") == ["saved"]


def test_a_copy_that_was_old_before_the_storage_failed_stays_struck_out(house, hang):
    hang()
    house.until_current("pi1")
    house.failed_ns = time.monotonic_ns()
    house.stop("pi1")
    house.cut("pi1")
    with pytest.raises(VolumeError, match="is on pi1"):
        house.start("pi2")


def test_a_damaged_copy_that_is_dropped_is_sent_anew_and_the_one_in_use_is_never_dropped(house):
    with pytest.raises(VolumeError):
        house.replicators["pi1"].drop_damaged("diary")
    house.refusing.add("pi2")
    house.until_current("pi1")
    house.replicators["pi2"].drop_damaged("diary")
    assert not house.disks["pi2"].copies
    house.refusing.clear()
    house.until_current("pi1", "pi2")
    house.cut("pi1")
    assert house.start("pi2") == ["saved"]


def lose_turn(house):
    """pi1 has a write that pi2 lacks, and cannot read its turn after a power cut."""
    house.cut("pi1")
    house.holder = ""
    disk = house.disks["pi1"]
    disk.live.append("beyond")
    disk.is_turn_readable = False
    house.boot("pi1")
    return disk


def test_data_of_unknown_turn_is_kept_and_replaced_once_another_node_has_taken_over(house):
    disk = lose_turn(house)
    house.replicators["pi1"].poll_volume("diary")
    assert ("cannot be read" in str(house.notes["pi1"]), disk.kept) == (True, [])
    house.start("pi2").append("later")
    house.replicators["pi1"].poll_volume("diary")
    until(lambda: ["saved", "later"] in list(disk.copies.values()))
    house.until_current("pi1", "pi2")
    assert (disk.kept[0], disk.kept_prefixes[0]) == (["saved", "beyond"], "")


def test_data_of_unknown_turn_stays_until_the_owner_accepts_it(house):
    disk = lose_turn(house)
    house.holder = "pi1"
    replicator = house.replicators["pi1"]
    with pytest.raises(VolumeError, match="cannot be read"):
        replicator.open("diary")
    replicator.poll_volume("diary")
    assert (disk.live, disk.kept) == (["saved", "beyond"], [])
    replicator.accept("diary")
    assert house.start("pi1") == ["saved", "beyond"]
