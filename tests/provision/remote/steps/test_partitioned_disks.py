"""Disks with partitions, as nearly every used one is: the real lsblk on loop devices."""

import os
import struct
import subprocess
from pathlib import Path

import pytest

from picluster.provision.facts import FactsQuery
from picluster.provision.remote.commands import Commands
from picluster.provision.remote.facts import collect_facts
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.disks import FormatDisk
from tests.loops import loop_device, write_lsblk

pytestmark = pytest.mark.needs("root", "btrfs", "mke2fs")
SERIAL = f"PARTS{os.getpid()}"


@pytest.fixture
def disk(tmp_path):
    """The first partition has photos, the second one no file system."""
    entries = (struct.pack("<4xB3xII", 0x83, start, sectors) for start, sectors in ((2_048, 200_000), (204_800, 100_000)))
    with loop_device(tmp_path / "disk", 307_200_000) as device:
        device.write_bytes(bytes(446) + b"".join(entries).ljust(64, b"\0") + b"\x55\xaa")
        subprocess.run(["partx", "--update", device], check=True)
        subprocess.run(["mkfs.ext4", "-q", "-L", "photos", f"{device}p1"], check=True)
        yield device


@pytest.fixture
def node(tmp_path, disk):
    write_lsblk(tmp_path / "programs/lsblk", disk, SERIAL)
    return Node("/", Commands(f"{tmp_path / 'programs'}:{os.environ['PATH']}:/usr/sbin"))


def look(node):
    [found] = collect_facts(node, FactsQuery(disks=(SERIAL,))).disks
    return found


def erase(node, content):
    return FormatDisk(SERIAL, content).apply(StepContext(node))


def test_a_mounted_partition_is_named_and_never_erased(node, disk, tmp_path):
    place = tmp_path / "photos"
    place.mkdir()
    subprocess.run(["mount", f"{disk}p1", place], check=True)
    try:
        found = look(node)
        assert found.content.startswith("ext4 “photos”, 102 MB")
        assert found.content.endswith("; a partition with unknown content, 51 MB")
        assert f"it is mounted at {place}" in found.refusal
        with pytest.raises(Failure, match="it is mounted at"):
            erase(node, found.content)
    finally:
        subprocess.run(["umount", place], check=True)


def test_only_the_partitions_that_the_user_saw_are_erased_and_none_stays(node, disk):
    seen = look(node).content
    subprocess.run(["e2label", f"{disk}p1", "letters"], check=True)
    with pytest.raises(Failure, match=r"it contains .*ext4 “letters”.*, but contained"):
        erase(node, seen)
    assert erase(node, look(node).content)
    assert look(node).ready
    assert not Path(f"/sys/class/block/{disk.name}p1").exists()


def test_a_partition_that_is_being_read_for_a_moment_is_erased_all_the_same(node, disk, monkeypatch):
    seen, run = look(node).content, Commands.run
    with Path(f"{disk}p1").open("rb") as probed:

        def closing_after_partx(self, *words, **more):
            try:
                return run(self, *words, **more)
            finally:
                if words[0] == "partx":
                    probed.close()

        monkeypatch.setattr(Commands, "run", closing_after_partx)
        assert erase(node, seen)
    assert not Path(f"/sys/class/block/{disk.name}p1").exists()
