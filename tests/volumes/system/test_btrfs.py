"""What a copied volume has after a power cut, on real file systems."""

import itertools
import os
import subprocess
import time
from contextlib import ExitStack, suppress
from dataclasses import replace
from itertools import count
from pathlib import Path

import pytest

from picluster.errors import VolumeError
from picluster.volumes.rules.kept_names import DAMAGED, WITHIN_KEEP
from picluster.volumes.rules.lineage import Lineage
from picluster.volumes.system.btrfs import VolumeFiles
from picluster.volumes.system.btrfs_kernel import sync_file_system
from picluster.volumes.system.file_systems import mounts
from picluster.volumes.system.kept_data import KEPT_S, KeptData
from tests.loops import MISSING, loop_device
from tests.volumes.daemon.house import until
from tests.volumes.system.pi import DATA, Pi

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("btrfs", "mke2fs"),
    pytest.mark.skipif(bool(MISSING), reason=f"needs {MISSING}"),
]


@pytest.fixture
def last():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def pis(tmp_path, last):
    """The first one has written, and the second one has received that."""
    first, second = Pi(tmp_path, last).open(1), Pi(tmp_path, last)
    first.write(DATA)
    first.send(second, 1)
    return first, second


def test_a_copy_that_was_confirmed_is_on_the_card(pis):
    assert pis[1].after_a_power_cut().open(2).file.read_bytes() == DATA


def test_what_was_written_right_after_a_takeover_is_still_the_newest(pis):
    pis[1].open(2).write(b"newer")
    assert pis[1].after_a_power_cut().open(3).file.read_bytes() == b"newer"


def test_a_turn_that_cannot_be_read_decides_nothing(pis):
    pi = pis[1].open(2)
    name = pi.files.snapshot(pi.volume, 2)
    pi.write(b"newer")
    pi.files.close(pi.volume)
    (note := pi.place / "diary/turn").unlink()
    note.symlink_to("/proc/self/mem")  # reading its start fails with EIO
    for method in (pi.files.turn, pi.files.position, lambda volume: pi.files.open(volume, 3)):
        with pytest.raises(VolumeError, match="Input/output error"):
            method(pi.volume)
    assert pi.files.has_changes_since(pi.volume, name)
    pi.files.note_turn(pi.volume, 2)
    assert pi.open(3).file.read_bytes() == b"newer"


def test_an_app_starts_again_after_it_has_filled_its_volume_and_the_spare_space(tmp_path, last):
    pi = Pi(tmp_path, last).open(1)
    for name in ("files", "work"):
        pi.file.with_name(name).mkdir()
    (pi.place / "diary/spare").unlink()  # as for a snapshot, while the app still writes
    sync_file_system(pi.place / "diary")
    block = os.urandom(65_536)
    with pi.file.open("wb", buffering=0) as file, suppress(OSError):
        while True:
            file.write(block)
    with suppress(OSError):
        for number in count():
            pi.file.with_name(str(number)).touch()
    pi.files.close(pi.volume)
    pi.files.snapshot(pi.volume, 1)
    live = pi.open(2).file.parent
    pi.files.snapshot(pi.volume, 2)
    for name in ("lower", "merged"):
        (tmp_path / name).mkdir()
    options = f"lowerdir={tmp_path}/lower,upperdir={live}/files,workdir={live}/work"
    subprocess.run(["mount", "-t", "overlay", "-o", options, "overlay", tmp_path / "merged"], check=True)
    last.callback(subprocess.run, ["umount", tmp_path / "merged"], check=True)
    (tmp_path / "merged/started").write_text("yes")
    pi.file.unlink()


def test_the_first_data_is_whole_when_its_service_starts(tmp_path, last):
    pi = Pi(tmp_path, last)
    pi.file.parent.mkdir()
    pi.file.write_bytes(DATA)
    assert pi.open(1).after_a_power_cut().open(2).file.read_bytes() == DATA


def test_old_data_on_the_card_does_not_return_after_a_move_to_a_disk(tmp_path, last, monkeypatch):
    disk = last.enter_context(loop_device(tmp_path / "ssd", 300_000_000))
    subprocess.run(["mkfs.btrfs", "--quiet", disk], check=True, capture_output=True)
    monkeypatch.setattr(mounts, "find_disk", lambda _serial: str(disk))
    pi = Pi(tmp_path, last).open(1)
    pi.write(DATA)
    pi.files.close(pi.volume)
    pi.files.move(replace(pi.volume, disks=(("pi1", "S5Y1"),)))
    assert not (pi.after_a_power_cut().place / "diary.btrfs").exists()


def test_it_is_known_whether_a_node_has_more_than_a_snapshot(pis):
    first = pis[0]
    assert not first.files.has_changes_since(first.volume, "1-1")
    assert first.files.has_changes_since(first.volume, "")
    first.file.write_bytes(b"not even synced")
    assert first.files.has_changes_since(first.volume, "1-1")
    assert first.files.snapshot(first.volume, 1) == "1-2"
    assert first.files.has_changes_since(first.volume, "1-1")
    assert not first.files.has_changes_since(first.volume, "1-2")
    assert not pis[1].files.has_changes_since(pis[1].volume, ""), "it has never written"


class Clocks:
    def __init__(self):
        self.wall_s, self.running_s = time.time(), 0.0

    def kept(self):
        return KeptData(lambda: self.wall_s, lambda: self.running_s)


@pytest.mark.parametrize("rebooted", [False, True])
def test_the_last_seconds_are_deleted_after_a_week(tmp_path, last, rebooted):
    clocks = Clocks()
    pi = Pi(tmp_path, last, kept=clocks.kept()).open(1)
    kept = Path(pi.files.set_aside(pi.volume, WITHIN_KEEP))
    pi.open(2)
    files = VolumeFiles(pi.place, "pi1", kept=clocks.kept()) if rebooted else pi.files
    for passed_s, is_there in ((KEPT_S - 60, True), (120, False)):
        clocks.wall_s += passed_s
        clocks.running_s += passed_s
        files.tidy(pi.volume)
        assert kept.exists() is is_there


def test_no_time_deletes_what_may_exist_nowhere_else(tmp_path, last):
    clocks = Clocks()
    pi = Pi(tmp_path, last, kept=clocks.kept()).open(1)
    kept = pi.place / "diary/kept"
    continued, abandoned = (pi.write(text) or pi.files.snapshot(pi.volume, 1) for text in (b"copied", b"not copied"))
    for name in (continued, abandoned):
        pi.files.keep_snapshot(pi.volume, name, DAMAGED)
    lasting = {"2026-12-01-031500", "copy-7-12-3f9a", "update-20261201", "rolled-back-20261202", "of-a-later-release"}
    for name in (*lasting, "before-20261201", "rehearsal"):
        subprocess.run(["btrfs", "subvolume", "create", kept / name], check=True, capture_output=True)
    lasting.add(Path(pi.files.set_aside(pi.volume)).name)
    pi.open(2).files.note_lineage(pi.volume, Lineage(ancestors=(continued,)))
    clocks.wall_s += 100 * KEPT_S
    clocks.running_s += 100 * KEPT_S
    for _ in range(2):
        pi.files.tidy(pi.volume)
        assert {path.name for path in kept.iterdir()} == {*lasting, f"copy-{abandoned}"}


def test_the_only_data_of_a_node_expires_a_week_after_it_has_got_other_data(tmp_path, last):
    clocks = Clocks()
    pi = Pi(tmp_path, last, kept=clocks.kept()).open(1)
    kept = Path(pi.files.set_aside(pi.volume, WITHIN_KEEP))
    clocks.wall_s += 2 * KEPT_S
    clocks.running_s += 2 * KEPT_S
    pi.files.tidy(pi.volume)
    pi.files.begin_empty(pi.volume, Lineage("anew", replaces_turn=1))
    for passed_s, is_there in ((0, True), (KEPT_S - 60, True), (120, False)):
        clocks.wall_s += passed_s
        clocks.running_s += passed_s
        pi.files.tidy(pi.volume)
        assert kept.exists() is is_there


def test_a_clock_that_is_set_after_the_boot_does_not_shorten_that_week(tmp_path, last):
    """A Pi that was off for a month begins with the time at which it went off."""
    clocks = Clocks()
    pi = Pi(tmp_path, last, kept=clocks.kept()).open(1)
    kept = Path(pi.files.set_aside(pi.volume, WITHIN_KEEP))
    pi.open(2)
    clocks.wall_s += 30 * 86_400
    pi.files.tidy(pi.volume)
    VolumeFiles(pi.place, "pi1", kept=clocks.kept()).tidy(pi.volume)
    assert kept.exists()


def test_transfers_that_break_off_leave_nothing_that_fills_the_disk(pis):
    first, second = pis
    first.write(os.urandom(3_000_000))
    name, before = first.files.snapshot(first.volume, 1), sorted((second.place / "diary").iterdir())

    def half():
        yield from itertools.islice(first.files.send(first.volume, name, "1-1"), 5)
        raise OSError("the connection ended too early")

    with pytest.raises(OSError, match="too early"):
        second.files.receive(second.volume, name, half())
    assert sorted((second.place / "diary").iterdir()) == before


def test_a_copy_that_does_not_fit_says_so(pis):
    first, second = pis
    with (second.place / "diary/other").open("wb") as other:
        os.posix_fallocate(other.fileno(), 0, 100_000_000)
    first.write(os.urandom(70_000_000))
    with pytest.raises(VolumeError, match=r"cannot receive 1-2.*No space left"):
        first.send(second, 1, "1-1")
    assert not (second.place / "diary/1-2").exists()


def test_a_new_snapshot_of_an_old_folder_is_kept_for_a_week(tmp_path, last):
    clocks = Clocks()
    pi = Pi(tmp_path, last, kept=clocks.kept()).open(1)
    live, rehearsal = pi.place / "diary/live", pi.place / "diary/kept/rehearsal"
    until(lambda: time.time() > live.stat().st_ctime + 2)  # btrfs tells whole seconds
    subprocess.run(["btrfs", "subvolume", "snapshot", live, rehearsal], check=True, capture_output=True)
    clocks.wall_s = live.stat().st_ctime + KEPT_S + 0.5
    pi.files.tidy(pi.volume)
    assert rehearsal.exists()


def test_a_copy_on_a_disk_keeps_its_position_and_takes_differences(tmp_path, last, monkeypatch, pis):
    disk = last.enter_context(loop_device(tmp_path / "ssd", 300_000_000))
    subprocess.run(["mkfs.btrfs", "--quiet", disk], check=True, capture_output=True)
    monkeypatch.setattr(mounts, "find_disk", lambda _serial: str(disk))
    first, second = pis
    last.callback(lambda: second.files.release(second.volume))
    last.callback(lambda: second.files.close(second.volume))
    first.write(b"second")
    first.send(second, 1, "1-1")
    second.files.note_lineage(second.volume, Lineage("3f9a"))
    second.volume = replace(second.volume, disks=(("pi1", "S5Y1"),))
    second.files.move(second.volume)
    assert (second.files.position(second.volume), second.files.lineage(second.volume).identity) == ("1-2", "3f9a")
    first.files.open(first.volume, 2)
    parent = first.send(second, 2)
    first.write(b"third")
    first.send(second, 2, parent)
    assert second.open(3).file.read_bytes() == b"third"
    assert second.files.is_mounted(second.volume)


@pytest.mark.parametrize("has_written", [False, True])
def test_writes_just_before_a_power_cut_are_noticed_after_the_next_copy_has_arrived(pis, has_written):
    """They are only in the log of btrfs, which the next mount replays."""
    first, second = pis
    if has_written:
        first.write(b"only here")
    returned = first.after_a_power_cut()
    second.open(2).write(b"continued")
    second.send(returned, 2, "1-1")
    # Linux 6.1 has now given the parent a later transaction. This does the same on every kernel.
    parent = returned.place / "diary/1-1"
    subprocess.run(["btrfs", "property", "set", parent, "ro", "false"], check=True)
    parent.touch()
    returned.files.flush(returned.volume)
    assert (returned.place / "diary/live/file").read_bytes() == (b"only here" if has_written else DATA)
    assert returned.files.has_changes_since(returned.volume, "1-1") is has_written


@pytest.mark.parametrize("is_set_aside", [False, True])
def test_data_that_no_other_node_has_moves_to_the_disk_too(tmp_path, last, monkeypatch, pis, is_set_aside):
    disk = last.enter_context(loop_device(tmp_path / "ssd", 300_000_000))
    subprocess.run(["mkfs.btrfs", "--quiet", disk], check=True, capture_output=True)
    monkeypatch.setattr(mounts, "find_disk", lambda _serial: str(disk))
    first, second = pis
    last.callback(lambda: first.files.release(first.volume))
    first.write(b"only here")
    first.files.close(first.volume)
    second.open(2).send(first, 2, "1-1")
    if is_set_aside:
        first.files.set_aside(first.volume)
    first.files.move(replace(first.volume, disks=(("pi1", "S5Y1"),)))
    assert [file.read_bytes() for file in first.place.glob("diary/kept/*/file")] == [b"only here"]
    assert (first.place / "diary/live/file").read_bytes() == DATA
