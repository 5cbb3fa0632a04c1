"""The space of copied volumes, on real file systems: how it is reserved, enlarged, filled and freed."""

import itertools
import os
import subprocess
from contextlib import suppress
from dataclasses import replace

import pytest

from picluster.errors import VolumeError
from picluster.volumes.rules.space_ranks import Rank
from tests.volumes.system import test_btrfs
from tests.volumes.system.pi import DATA, Pi

pytestmark, last, pis = test_btrfs.pytestmark, test_btrfs.last, test_btrfs.pis


def test_a_volume_that_does_not_fit_leaves_nothing_behind(tmp_path, last):
    pi = Pi(tmp_path, last)
    with pytest.raises(VolumeError, match=r"needs 4\.0 GB more on this node, which has \d+ MB free"):
        pi.files.prepare(replace(pi.volume, size_mb=4_000))
    assert not [path for path in pi.place.iterdir() if path.is_file()]


def test_a_volume_grows_while_it_is_in_use_as_far_as_it_fits(tmp_path, last):
    subprocess.run(["mke2fs", "-q", "-t", "ext4", tmp_path / "large", "400M"], check=True, capture_output=True)
    pi = Pi(tmp_path, last, tmp_path / "large").open(1)
    pi.write(DATA)
    with pi.file.open("rb") as in_use:
        for size_mb in (150, 200):  # btrfs refuses to grow to so little
            pi.files.grow(replace(pi.volume, size_mb=size_mb))
        assert pi.files.size_mb(pi.volume) == 150
        for size_mb in (300, 200):
            pi.files.grow(replace(pi.volume, size_mb=size_mb))
        with pytest.raises(VolumeError, match="needs"):
            pi.files.grow(replace(pi.volume, size_mb=4_000))
        assert in_use.read() == DATA
    assert pi.files.size_mb(pi.volume) == 300
    assert pi.files.space(pi.volume).free_bytes > 250_000_000
    assert pi.after_a_power_cut().open(2).file.read_bytes() == DATA


def test_the_space_of_deleted_files_stays_reserved(tmp_path, last):
    pi = Pi(tmp_path, last).open(1)
    options = subprocess.run(["findmnt", "-no", "OPTIONS", pi.volume.path], check=True, capture_output=True, text=True)
    assert "discard" not in options.stdout
    assert (pi.place / "diary.btrfs").stat().st_blocks * 512 >= 150_000_000


def test_the_size_of_a_difference_is_known_before_it_is_sent(pis):
    first = pis[0]
    first.file.with_name("film").write_bytes(os.urandom(4_096_000))
    assert first.files.estimate_send_bytes(first.volume, first.files.snapshot(first.volume, 1), "1-1") == 4_096_000


def test_a_snapshot_has_what_was_not_synced_and_none_is_taken_without_a_change(pis):
    first = pis[0]
    for number in (2, 3):
        with first.file.open("r+b") as file:
            file.write(bytes([number]))
        assert [first.files.snapshot(first.volume, 1) for _ in range(2)] == [f"1-{number}"] * 2
        assert (first.place / f"diary/1-{number}/file").read_bytes()[0] == number


def test_snapshots_that_an_earlier_version_has_leaked_are_deleted(pis):
    first = pis[0]
    (first.place / "diary/1-1.done").unlink()
    first.files.tidy(first.volume)
    assert not (first.place / "diary/1-1").exists()


def test_a_full_volume_gives_up_the_data_from_before_an_update_but_no_only_copy(pis):
    first = pis[0]
    kept = first.place / "diary/kept"
    lasting = {"2026-12-01-031500", "copy-7-12-3f9a", "damaged-copy-7-9-3f9a", "update-20261201", "rolled-back-20261202"}
    for name in (*lasting, "before-20261201"):
        subprocess.run(["btrfs", "subvolume", "create", kept / name], check=True, capture_output=True)
    with suppress(OSError), (kept / "update-20261201/film").open("wb", buffering=0) as file:
        while first.files.space(first.volume).is_ample:
            file.write(os.urandom(2_000_000))
            os.fsync(file.fileno())
    assert not first.files.space(first.volume).is_ample
    first.files.tidy(first.volume)
    assert {path.name for path in kept.iterdir()} == lasting
    for rank in Rank:
        first.files.delete_history(first.volume, rank)
    assert {path.name for path in kept.iterdir()} == lasting


def test_a_full_volume_is_opened_and_copied_and_the_space_of_deleted_files_returns(pis):
    first, second = pis
    with suppress(OSError):
        for number in itertools.count():
            with first.file.with_name(f"photo{number}").open("wb", buffering=0) as file:
                file.write(os.urandom(500_000))
                os.fsync(file.fileno())
    assert first.files.space(first.volume).is_full
    full = first.open(2).send(second, 2, "1-1")
    for photo in list(first.file.parent.glob("photo*")):
        photo.unlink()
    first.send(second, 2, full)
    first.files.delete(first.volume, ["1-1", full])
    for command in (("filesystem", "sync"), ("subvolume", "sync"), ("filesystem", "sync")):
        subprocess.run(["btrfs", *command, first.place / "diary"], check=True, capture_output=True)
    assert first.files.space(first.volume).is_ample
