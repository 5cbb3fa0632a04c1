"""Damage and stalls, on real file systems in files."""

import fcntl
import mmap
import os
import subprocess
import threading
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from picluster.volumes.daemon.storage_watch import HANGING_TICKS, StallDetector
from picluster.volumes.rules.damage import CheckRecord
from picluster.volumes.system.damage_scan import CheckFile, StoredFiles
from picluster.volumes.system.start_lists import StartListFiles
from picluster.volumes.system.storage_probe import StorageProbe
from tests.loops import MISSING
from tests.volumes.daemon.house import until
from tests.volumes.system.pi import Pi

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("btrfs", "mke2fs"),
    pytest.mark.skipif(bool(MISSING), reason=f"needs {MISSING}"),
]
FREEZE, THAW = 0xC004_5877, 0xC004_5878
MARK = b"the worn block"


@pytest.fixture
def pi(tmp_path):
    with ExitStack() as last:
        yield Pi(tmp_path, last).open(1)


def files_of(pi, rest=lambda _seconds: None):
    def newest():
        return "".join(pi.files.snapshots(pi.volume)[-1:])

    return StoredFiles(pi.place / "diary", pi.place / "diary.btrfs", newest, rest)


def write_photo(pi):
    photo = Path(pi.volume.path, "2026", "a photo")
    photo.parent.mkdir()
    photo.write_bytes(os.urandom(1_500_000) + MARK + os.urandom(500_000))
    pi.write(b"sound")
    pi.files.snapshot(pi.volume, 1)
    return photo


def rot(pi):
    with (pi.place / "diary.btrfs").open("r+b") as file, mmap.mmap(file.fileno(), 0) as view:
        view[view.find(MARK)] ^= 1


@contextmanager
def frozen(folder):
    descriptor = os.open(folder, os.O_RDONLY)
    fcntl.ioctl(descriptor, FREEZE, 0)
    try:
        yield
    finally:
        fcntl.ioctl(descriptor, THAW, 0)
        os.close(descriptor)


def test_a_rotten_block_is_found_although_the_file_was_read_before_and_goes_with_its_file(pi):
    photo, files = write_photo(pi), files_of(pi)
    assert (list(files.find_damage()), files.error_count()) == ([], 0)
    rot(pi)
    assert list(files.find_damage()) == list(files.find_damage(["2026/a photo"])) == ["2026/a photo"]
    assert files.error_count() > 0
    photo.unlink()
    pi.files.snapshot(pi.volume, 1)
    assert list(files.find_damage()) == list(files.find_damage(["2026/a photo"])) == []


def test_a_check_goes_on_in_newer_snapshots_while_the_old_ones_are_deleted(pi):
    write_photo(pi)
    rot(pi)

    def next_round(_seconds):
        pi.write(os.urandom(8))
        pi.files.snapshot(pi.volume, 1)
        pi.files.delete(pi.volume, pi.files.snapshots(pi.volume)[:-1])

    assert list(files_of(pi, next_round).find_damage()) == ["2026/a photo"]
    assert pi.files.snapshots(pi.volume) != ["1-1"]


def test_a_check_opens_only_files_of_the_volume_and_skips_their_holes(pi, tmp_path):
    data, reads = Path(pi.volume.path), []
    (tmp_path / "outside").write_bytes(b"not ours")
    (data / "link").symlink_to(tmp_path)
    os.mkfifo(data / "pipe")
    with (data / "sparse").open("wb") as file:
        file.seek(1 << 40)
        file.write(b"x")
    files = files_of(pi, reads.append)
    assert list(files.find_damage()) == list(files.find_damage(["link/outside"])) == []
    assert len(reads) == 1


def test_a_file_system_that_is_blocked_hangs_until_it_works_again(pi):
    clock = iter(range(1_000_000))
    stall = StallDetector(StorageProbe(pi.volume, pi.place), lambda: next(clock))
    stall.probe()
    with frozen(pi.volume.path):
        threading.Thread(target=stall.probe).start()
        until(lambda: stall._is_in_doubt)
        for _ in range(HANGING_TICKS):
            assert stall.fault == ""
            stall.tick()
        assert (stall.fault, stall.failed_since_ns) == ("hangs", 1)
    until(lambda: stall.failed_since_ns is None)


def test_a_file_system_that_is_read_only_has_failed_at_once(pi):
    stall = StallDetector(StorageProbe(pi.volume, pi.place), lambda: 5)
    pi.files.close(pi.volume)
    subprocess.run(["mount", "-o", "remount,ro", pi.place / "diary"], check=True)
    stall.probe()
    assert (stall.fault, stall.failed_since_ns) == ("has become read-only", 5)


def test_a_card_that_completes_no_request_is_noticed(tmp_path):
    """The card is a loop device, whose file is on a file system that is frozen."""
    with ExitStack() as last:
        pi = Pi(Pi(tmp_path, last, size="400M").place, last).open(1)
        probe = StorageProbe(pi.volume, pi.place)
        writer = threading.Thread(target=pi.write, args=(b"waits",))
        with frozen(pi.place.parent):
            writer.start()
            until(probe.is_waiting)
        writer.join()
        until(lambda: not probe.is_waiting())


def test_the_result_of_a_check_outlasts_the_replicator_and_a_broken_one_counts_as_none(tmp_path):
    file, record = CheckFile(tmp_path / "diary.checked"), CheckRecord(7, 5, ("a/\udcff",))
    assert file.load() == CheckRecord()
    file.save(record)
    assert file.load() == record
    (tmp_path / "diary.checked").write_bytes(bytes(9))
    assert file.load() == CheckRecord()


@pytest.mark.parametrize("stays_mounted", [False, True])
def test_after_reading_ahead_a_takeover_finds_its_data_without_the_card(pi, tmp_path, stays_mounted):
    """If the copy stays mounted, the received files are still cached themselves, which is of no use to a takeover."""

    def sectors_read():
        device = other.place.stat().st_dev
        return int(Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()[2])

    photo = write_photo(pi).relative_to(pi.volume.path)
    with ExitStack() as last:
        other = Pi(tmp_path, last)
        name = pi.send(other, 1)
        if not stays_mounted:
            other.files.release(other.volume)
        with (other.place / "diary.btrfs").open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        other.files.prepare(other.volume)
        StartListFiles(tmp_path, {}, lambda _service: [other.place / "diary" / name]).read_ahead(["diary"])
        other.open(2)
        before = sectors_read()
        size = len(Path(other.volume.path, photo).read_bytes())
        assert (sectors_read() - before) * 512 < size / 10
