"""Real block devices: found, opened for us alone, written past the page cache, and never the wrong one."""

from __future__ import annotations

import errno
import fcntl
import mmap
import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from picluster.cards.system.block_devices import BlockDevice, describe_card_error, resolve_device_path, scan_disks
from picluster.cards.writable_disks import Disk, require_writable_disk
from picluster.errors import ImageError
from tests.loops import CARD_SIZE, MISSING, loop_device, small_file_system

pytestmark = pytest.mark.skipif(bool(MISSING), reason=f"needs {MISSING}")

MIB = 1 << 20
look_with_loops = partial(scan_disks, loops=True)


@pytest.fixture
def card(tmp_path: Path) -> Iterator[Path]:
    with loop_device(tmp_path / "card.img") as device:
        yield device


def disk_of(device: Path) -> Disk:
    return require_writable_disk(look_with_loops(), str(device))


def opened(device: Path) -> BlockDevice:
    return BlockDevice(disk_of(device), look_with_loops)


def page(content: bytes) -> memoryview:
    memory = memoryview(mmap.mmap(-1, len(content)))
    memory[:] = content
    return memory


def test_a_loop_device_is_found_with_its_file_as_serial_and_refused_unless_asked_for(card: Path, tmp_path: Path) -> None:
    disk = disk_of(card)
    assert (disk.size, disk.serial) == (CARD_SIZE, str(tmp_path / "card.img"))
    assert disk.number == f"{os.major(card.stat().st_rdev)}:{os.minor(card.stat().st_rdev)}"
    with pytest.raises(ImageError, match="it is a loop device"):
        require_writable_disk(scan_disks(), str(card))


def test_the_disk_of_this_very_system_is_never_given(card):
    """A process sees its part of the system on the card: a container has no disk that it runs from."""
    listing = "print(*(f'{one.path}: {one.refusal}' for one in scan()), sep='\\n')"
    look_there = f"from picluster.cards.system.block_devices import {scan_disks.__name__} as scan; {listing}"
    subprocess.run(["mke2fs", "-q", "-F", "-t", "ext4", str(card), "20000"], check=True)
    mounted = ["unshare", "--mount", "sh", "-ec", 'mount "$0" /srv; exec "$@"', str(card), sys.executable, "-c", look_there]
    said = subprocess.run(mounted, capture_output=True, text=True, check=True, timeout=60).stdout
    assert f"{card}: this system runs from it (mounted at /srv)" in said.splitlines()


@pytest.mark.parametrize("form", ["{name}", "{path}", "{link}"])
def test_what_people_call_it(card: Path, tmp_path: Path, form: str) -> None:
    link = tmp_path / "by-id"
    link.symlink_to(card)
    assert resolve_device_path(form.format(name=card.name, path=card, link=link)) == str(card)


def test_what_is_written_is_in_the_device_at_once_and_read_back_from_it(card: Path, tmp_path: Path) -> None:
    with opened(card) as device:
        device.write(4 * MIB, page(b"picluster" * 455 + b"!"))
        with (tmp_path / "card.img").open("rb") as file:
            file.seek(4 * MIB)
            assert file.read(9) == b"picluster"
        into = page(bytes(4096))
        device.read(4 * MIB, into)
        assert bytes(into[-10:]) == b"picluster!"


def test_what_another_program_writes_by_its_name_is_on_the_medium_after_sync(card, tmp_path):
    """Until then it is in the kernel's memory."""
    with opened(card) as device, card.open("r+b", buffering=0) as by_name, (tmp_path / "card.img").open("rb") as medium:
        by_name.write(b"x" * 4096)
        device.sync()
        assert medium.read(4096) == b"x" * 4096


def test_sync_has_the_device_empty_its_own_memory_too(card):
    """That only fsync does, and nothing shows it from outside but the call."""
    called = []

    def note(_frame, event, function):
        if event == "c_call" and function in (os.pwritev, os.fsync, fcntl.ioctl):
            called.append(function.__name__)

    with opened(card) as device:
        sys.setprofile(note)
        try:
            device.write(0, page(bytes(4096)))
            device.sync()
        finally:
            sys.setprofile(None)
    assert called == ["pwritev", "fsync", "ioctl"]


def test_who_reads_by_its_name_after_sync_gets_what_is_on_the_medium(card, tmp_path):
    """And not what the kernel remembers of an earlier look."""
    with opened(card) as device, card.open("rb", buffering=0) as by_name, (tmp_path / "card.img").open("r+b") as medium:
        assert by_name.read(4096) == bytes(4096)
        medium.write(b"x" * 4096)
        medium.flush()
        device.sync()
        by_name.seek(0)
        assert by_name.read(4096) == b"x" * 4096


def test_nobody_else_may_hold_it(card: Path) -> None:
    disk = disk_of(card)
    with opened(card), pytest.raises(ImageError, match="is in use"):
        BlockDevice(disk, look_with_loops)


def test_a_mounted_disk_is_refused_by_the_rules_and_by_the_kernel(card: Path, tmp_path: Path) -> None:
    before = disk_of(card)
    subprocess.run(["mke2fs", "-q", "-F", "-t", "ext4", str(card), "20000"], check=True)
    mounted = tmp_path / "mounted"
    mounted.mkdir()
    subprocess.run(["mount", str(card), str(mounted)], check=True)
    try:
        with pytest.raises(ImageError, match=f"it is mounted at {mounted}"):
            disk_of(card)
        with pytest.raises(ImageError, match="something on it is mounted"):
            BlockDevice(before, look_with_loops)
    finally:
        subprocess.run(["umount", str(mounted)], check=True)


def test_another_disk_under_the_same_name(tmp_path: Path) -> None:
    """As when a card is pulled, and another one put in, between the question and the answer."""
    with loop_device(tmp_path / "first.img") as device:
        chosen = disk_of(device)
    with loop_device(tmp_path / "second.img") as device:
        other = replace(chosen, path=str(device), number=disk_of(device).number)
        with pytest.raises(ImageError, match="is no longer the chosen disk; nothing was written"):
            BlockDevice(other, look_with_loops)


@pytest.mark.parametrize("change", [{"sequence": 1}, {"size": CARD_SIZE - 512}, {"serial": "other"}, {"number": "7:200"}])
def test_each_part_of_its_identity_counts(card: Path, change: dict[str, object]) -> None:
    other = replace(disk_of(card), **change)  # type: ignore[arg-type]  # the values fit their names
    with pytest.raises(ImageError, match="no longer the chosen disk"):
        BlockDevice(other, look_with_loops)


def test_a_device_that_has_gone(tmp_path: Path) -> None:
    with loop_device(tmp_path / "card.img") as device:
        chosen = disk_of(device)
        # As a reader whose card was pulled. A detached device may belong to another test at once.
        os.truncate(tmp_path / "card.img", 0)
        subprocess.run(["losetup", "--set-capacity", device], check=True)
        with pytest.raises(ImageError, match=f"{device} is no longer the chosen disk"):
            BlockDevice(chosen, look_with_loops)
    with pytest.raises(ImageError, match="the device is gone"):
        BlockDevice(replace(chosen, path="/dev/never-was-here"), look_with_loops)


def test_a_write_protected_one(tmp_path: Path) -> None:
    with loop_device(tmp_path / "card.img", read_only=True) as device:
        with pytest.raises(ImageError, match="write-protected"):
            disk_of(device)
        unaware = next(disk for disk in look_with_loops() if disk.path == str(device))
        with (
            BlockDevice(unaware, look_with_loops) as opened_all_the_same,
            pytest.raises(ImageError, match="failed at 0 MB: it is write-protected"),
        ):
            opened_all_the_same.write(0, page(bytes(4096)))


def test_its_end(card: Path) -> None:
    with opened(card) as device, pytest.raises(ImageError, match=r"too small: the image is larger than its 4.0 GB"):
        device.write(CARD_SIZE - 512, page(bytes(1024)))


def test_a_device_that_fails_half_way(tmp_path: Path) -> None:
    """Its file has no more room: the kernel's own error, as from a card that holds less than it says."""
    with (
        small_file_system(tmp_path / "small", 2 * MIB) as place,
        loop_device(place / "card.img") as path,
        opened(path) as device,
    ):
        device.write(0, page(b"x" * MIB))
        with pytest.raises(ImageError, match=r"failed at [12] MB: (input/output error|no space left)"):
            device.write(MIB, page(b"x" * 2 * MIB))


@pytest.mark.parametrize(
    ("number", "words"),
    [
        (errno.EIO, "broken; try another card"),
        (errno.ENOSPC, "capacity is smaller than it reports"),
        (errno.ENODEV, "check that the card is inserted"),
        (errno.ENXIO, "check that the card is inserted"),
        (errno.EROFS, "write-protected"),
        (errno.EINVAL, "Invalid argument"),
    ],
)
def test_errors_in_words(number: int, words: str) -> None:
    assert words in describe_card_error(OSError(number, os.strerror(number)), "/dev/sdb")
