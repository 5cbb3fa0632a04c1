"""Disks for volumes: nothing is erased that is in use, or that nobody agreed to erase. With loop devices. These have no
serial numbers, so a program in the place of lsblk adds one."""

import itertools
import os
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.core.model.containers import Volume
from picluster.errors import VolumeError
from picluster.provision.facts import FactsQuery
from picluster.provision.remote.commands import Commands
from picluster.provision.remote.facts import collect_facts
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.disks import FormatDisk, describe_disk_content, explain_format_refusal
from picluster.volumes.system.btrfs import VolumeFiles
from picluster.volumes.system.file_systems import mounts
from tests.loops import MISSING, loop_device, write_lsblk

SERIAL = ""
"""Another one in each test: without udev, findfs may remember the device of an earlier label."""
NUMBERS = itertools.count()
SIZE = 307_200_000


def real(test):
    return pytest.mark.needs("root", "btrfs", "mke2fs")(pytest.mark.skipif(bool(MISSING), reason=f"needs {MISSING}")(test))


def entry(path="/dev/sda", **more):
    return {"path": path, "type": "disk", "ro": False, "size": 500 * 10**9, "mountpoint": None, **more}


def part(path="/dev/sda1", **more):
    return entry(path, **{"type": "part", **more})


@pytest.mark.parametrize(
    ("top", "says"),
    [
        (entry(), ""),
        (entry(children=[part()]), ""),
        (entry(children=[part(mountpoint="/")]), "runs from it"),
        (entry(children=[part(mountpoint="/boot/firmware")]), "runs from it"),
        (entry(mountpoint="/mnt/photos"), "mounted at /mnt/photos"),
        (entry(children=[part(mountpoint="[SWAP]")]), "swaps to /dev/sda1"),
        (entry(children=[part(children=[entry("/dev/dm-0", type="crypt")])]), "in use by /dev/dm-0"),
        (entry(ro="1"), "write-protected"),
        (entry(size=0), "no medium"),
    ],
)
def test_a_disk_in_use_is_refused(top, says):
    assert says in explain_format_refusal(top)
    assert bool(explain_format_refusal(top)) == bool(says)


def test_the_content_of_a_disk_in_words():
    top = entry(children=[part(fsused="320000000000"), part("/dev/sda2", size=2_000_000_000)])
    signatures = [
        {"device": "sda", "type": "gpt", "label": None},
        {"device": "sda1", "type": "ext4", "label": "photos"},
        {"device": "sda2", "type": "vfat", "label": None},
    ]
    assert describe_disk_content(top, signatures, lambda _: 0) == "ext4 “photos”, 500 GB, 320 GB used; vfat, 2.0 GB"
    assert describe_disk_content(entry(), signatures[:1], lambda _: 0) == "a partition table"
    assert describe_disk_content(entry(), [], lambda _: 0) == ""


@pytest.fixture
def disk(tmp_path, monkeypatch):
    """An empty disk."""
    monkeypatch.setitem(globals(), "SERIAL", f"TEST{os.getpid()}-{next(NUMBERS)}")
    with loop_device(tmp_path / "disk", SIZE) as device:
        yield device


@pytest.fixture
def node(tmp_path, disk):
    program = tmp_path / "programs" / "lsblk"
    write_lsblk(program, disk, SERIAL)
    return Node("/", Commands(f"{program.parent}:{os.environ['PATH']}:/usr/sbin"))


def look(node):
    """As the controller reads it."""
    [found] = collect_facts(node, FactsQuery(disks=(SERIAL,))).disks
    return found


def do(node, content, serial=""):
    return FormatDisk(serial or SERIAL, content).apply(StepContext(node))


@real
def test_an_empty_disk_is_formatted_once(node):
    found = look(node)
    assert (found.about, found.content, found.refusal, found.ready) == ("Samsung PSSD T7, 307 MB", "", "", False)
    assert do(node, "")
    assert look(node).ready
    assert not do(node, "")


@real
def test_only_the_content_that_the_user_saw_is_erased(node, disk):
    subprocess.run(["mkfs.ext4", "-q", "-L", "photos", disk], check=True)
    before = look(node).content
    assert before.startswith("ext4 “photos”, 307 MB, ")
    with pytest.raises(Failure, match="but contained nothing when you confirmed"):
        do(node, "")
    with pytest.raises(Failure, match="no disks have the serial number OTHER"):
        do(node, before, "OTHER")
    assert look(node).content == before
    assert do(node, before)


@real
def test_a_disk_without_known_content_is_not_taken_for_empty(node, disk):
    with disk.open("r+b") as file:
        file.write(b"somebody's own format")
    assert look(node).content == "unknown content"


@real
def test_a_disk_that_only_the_kernel_knows_to_be_in_use_is_left_alone(node, disk):
    held = os.open(disk, os.O_RDONLY | os.O_EXCL)
    try:
        with pytest.raises(Failure, match="it is in use"):
            do(node, "")
    finally:
        os.close(held)
    assert look(node).content == ""


@real
def test_volumes_share_a_disk_and_exchange_copies_with_files_on_cards(node, tmp_path, monkeypatch):
    disks = (("pi1", SERIAL),)
    notes, pages = (Volume(name, str(tmp_path / name), ("pi1", "pi2"), 4, 150, disks=disks) for name in ("a", "b"))
    files, others = VolumeFiles(tmp_path / "pi1", "pi1"), VolumeFiles(tmp_path / "pi2", "pi2")
    with pytest.raises(VolumeError, match=f"its disk {SERIAL} is not connected, or not formatted yet"):
        files.prepare(notes)
    do(node, "")

    def write(where, volume, text, turn):
        """As a service that runs there for a while; returns the snapshot."""
        where.prepare(volume)
        where.open(volume, turn)
        Path(volume.path, "file").write_text(text)
        name = where.snapshot(volume, turn)
        where.close(volume)
        return name

    try:
        write(files, pages, "pages", 1)
        first = write(files, notes, "first", 1)
        others.prepare(notes)
        others.receive(notes, first, files.send(notes, first, None))
        second = write(others, notes, "second", 2)
        files.receive(notes, second, others.send(notes, second, first))
        files.release(notes)
        files.prepare(notes)
        files.open(notes, 3)
        assert Path(notes.path, "file").read_text() == "second"
        with monkeypatch.context() as unplugged:
            unplugged.setattr(mounts, "device_of", lambda _place: Path("/dev/gone"))
            with pytest.raises(VolumeError, match=f"its disk {SERIAL} was unplugged"):
                files.prepare(notes)
            files.close(notes)
            files.prepare(notes)  # it is back
        files.open(notes, 4)
        assert Path(notes.path, "file").read_text() == "second"
        assert not [*(tmp_path / "pi1").glob("*.btrfs")]
        assert [*(tmp_path / "pi2").glob("*.btrfs")]
    finally:
        files.close(notes)
        for where, volume in ((files, notes), (files, pages), (others, notes)):
            where.release(volume)
    assert str(tmp_path) not in Path("/proc/mounts").read_text()


@real
def test_data_on_the_card_can_be_written_after_a_move_that_failed(tmp_path, monkeypatch):
    """Also while another program, such as lsblk, keeps the loop device open that the move has used."""
    volume = Volume("a", str(tmp_path / "a"), ("pi1",), 4, 150, disks=(("pi1", "S5Y1"),))
    files, held = VolumeFiles(tmp_path / "place", "pi1"), []

    def find_no_disk(_serial):
        held.append(os.open(mounts.device_of(tmp_path / "place/a.card"), os.O_RDONLY))
        raise VolumeError("not connected")

    files.prepare(replace(volume, disks=()))
    monkeypatch.setattr(mounts, "find_disk", find_no_disk)
    try:
        with pytest.raises(VolumeError, match="not connected"):
            files.move(volume)
        files.prepare(volume)
        files.open(volume, 1)
    finally:
        for number in held:
            os.close(number)
        files.close(volume)
        files.release(volume)
    assert held


@real
def test_data_moves_from_the_card_to_a_disk(node, tmp_path):
    before = Volume("a", str(tmp_path / "a"), ("pi1",), 4, 150)
    after = replace(before, disks=(("pi1", SERIAL),))
    files, path = VolumeFiles(tmp_path / "place", "pi1"), Path(before.path)
    files.prepare(before)
    files.open(before, 7)
    try:
        (path / "file").write_text("from the card")
        with pytest.raises(VolumeError, match="has no disk"):
            files.move(before)
        files.close(before)
        with pytest.raises(VolumeError, match="not formatted yet"):
            files.move(after)
        files.prepare(after)
        files.open(after, 8)
        assert (path / "file").read_text() == "from the card", "nothing is lost where it fails"
        files.close(after)
        do(node, "")
        files.move(after)
        assert not (tmp_path / "place/a.btrfs").exists()
        assert files.turn(after) == 8
        files.open(after, 9)
        assert (path / "file").read_text() == "from the card"
        with pytest.raises(VolumeError, match="is not on the card"):
            files.move(after)
    finally:
        files.close(after)
        files.release(after)
