"""Versions and their data on cards that are loop devices with the real btrfs. Only systemd is played."""

import fcntl
import os
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.errors import DataElsewhereError
from picluster.provision.remote.commands import Commands
from picluster.provision.remote.node import Node
from picluster.provision.remote.steps.files import put_file
from picluster.provision.versions import PartKind, Version, VersionPart
from picluster.services.updates.items import FileItem
from picluster.services.updates.record import Conclusion, Phase, UpdateRecord, UpdateVolume
from picluster.services.updates.system.actions import finish_update
from picluster.services.updates.system.data import SnapshotData
from picluster.services.updates.system.files import UpdateFiles
from picluster.services.updates.system.updater import Updater
from picluster.volumes.remote.copies import open_descriptor
from picluster.volumes.system.btrfs import VolumeFiles
from picluster.volumes.system.data_versions import check_version, read_version_mark
from tests.loops import MISSING
from tests.volumes.system.pi import Pi

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("btrfs", "mke2fs"),
    pytest.mark.skipif(bool(MISSING), reason=f"needs {MISSING}"),
]
OLD = Version(1, "old", "", ("diary",), ("diary",), (VersionPart("diary", "1", PartKind.IMAGE),))
NEW = replace(OLD, number=2, digest="new", update="first", parts=(VersionPart("diary", "2", PartKind.IMAGE),))
PROGRAM, HOOK = "/etc/program", "/etc/systemd/system/diary.service.d/picluster.update.conf"
RUNNING = ("diary.service",)
CHANGING = {"fsync", "setxattr", "replace", "rename", "unlink", "fork_exec"}


class Card(Pi):
    """With the node's files on it."""

    def __init__(self, directory, last, image=None, path=None):
        super().__init__(directory, last, image)
        self.volume = replace(self.volume, path=path or self.volume.path)
        self.file = directory / self.volume.path / "file"
        self.node = Node(str(self.place / "root"), Commands(os.environ["PATH"]))
        self.stamps = self.node.state_path("stamps")
        self.files = VolumeFiles(self.place, "pi1", stamps=self.stamps)
        self.records = UpdateFiles(self.node, "diary")
        self.updater = Updater(self.records, self.place, self.node.locate("/run/picluster"))

    def install(self, version):
        """As `up` does without a trial."""
        files = {self.stamps / "version-diary": version.to_stamp_text(), self.node.locate(PROGRAM): version.digest}
        files |= {self.node.locate("/etc/passwd"): "root:x:0:0:::\n", self.node.locate("/etc/group"): "root:x:0:\n"}
        for file, text in files.items():
            file.parent.mkdir(parents=True, exist_ok=True)
            put_file(file, text.encode(), 0o644)
        subprocess.run(["sync", "--file-system", self.place], check=True)
        return self

    def check(self, *, is_open=False):
        check_version(self.place / "diary", self.volume, is_open=is_open, stamps=self.stamps)

    def start(self, turn):
        """As the replicator and systemd do; returns the program that would run, and its data."""
        self.files.prepare(self.volume)
        self.check()
        self.open(turn).check(is_open=True)
        if self.node.locate(HOOK).exists():
            self.updater.prepare()
        return self.node.read_text(PROGRAM), self.file.read_text() if self.file.exists() else ""

    def stage(self, running=()):
        steps = (FileItem(PROGRAM, b"new"),)
        volumes = (UpdateVolume("diary", self.volume.path, snapshots=True),)
        offer = UpdateRecord(
            "diary", "first", ("diary.service",), ("diary",), volumes, steps, version=NEW, version_before=OLD
        )
        return self.records.stage(replace(offer, running=running))

    def update(self, *, succeeds=True, running=(), meanwhile=lambda: None):
        """With `running`, the new data is written through a folder that was opened before, as a container's mount is."""
        update = self.stage(running)
        with self.records.runtime_path("trial").open("w") as trial, ExitStack() as stack:
            folder = Path(self.volume.path)
            if running:
                folder = Path(f"/proc/self/fd/{stack.enter_context(open_descriptor(folder))}")
            fcntl.flock(trial, fcntl.LOCK_EX)
            self.records.save_record(replace(update, phase=Phase.TRIAL, proven_s=1.0))
            self.updater.prepare()
            self.check(is_open=True)
            with (folder / "file").open("wb", buffering=0) as file:
                file.write(b"new")
                os.fsync(file.fileno())
            meanwhile()
            if succeeds:
                assert self.updater.commit() == ""
        self.updater.prepare()


@pytest.fixture
def last(tmp_path, monkeypatch):
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/systemctl").write_text("#!/bin/sh\necho ActiveState=inactive\n")
    (tmp_path / "bin/systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path / 'bin'}:{os.environ['PATH']}")
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def first(tmp_path, last):
    card = Card(tmp_path, last).install(OLD)
    card.start(1)
    card.write(b"old")
    return card


@contextmanager
def cut_at_each_step(image):
    """Gives copies of the card from before each call that changes something, if the card has changed since the last."""
    copies = {}

    def look(_frame, event, function):
        if event == "c_call" and function.__name__ in CHANGING and (changed_ns := image.stat().st_mtime_ns) not in copies:
            copies[changed_ns] = image.with_name(f"cut-{len(copies)}")
            subprocess.run(["cp", "--sparse=always", image, copies[changed_ns]], check=True)

    sys.setprofile(look)
    try:
        yield copies.values()
    finally:
        sys.setprofile(None)


@pytest.mark.parametrize("running", [(), RUNNING])
@pytest.mark.parametrize(("succeeds", "outcomes"), [(True, ["old", "new"]), (False, ["old"])])
def test_a_power_cut_at_each_step_leaves_one_version_with_its_data(first, tmp_path, succeeds, outcomes, running):
    with cut_at_each_step(first.place.with_name("card")) as images:
        first.update(succeeds=succeeds, running=running)
    first.files.close(first.volume)
    found = []
    for image in images:
        with ExitStack() as stack:
            card = Card(tmp_path, stack, image, first.volume.path)
            program, data = card.start(2)
            assert program == data == Version.from_mark(read_version_mark(card.file.parent)).digest, image.name
            assert card.start(2) == (program, data), "at the second start too"
            found.append(program)
        image.unlink()
        card.place.with_name("card").unlink()
    assert len(found) > 15
    assert list(dict.fromkeys(found)) == outcomes
    assert found == sorted(found, reverse=True), "a version that has stayed never goes"


@pytest.mark.parametrize("succeeds", [True, False])
def test_a_replica_gets_nothing_that_a_running_database_writes_until_the_trial_has_passed(first, tmp_path, last, succeeds):
    second = Card(tmp_path, last).install(OLD)
    second.stage(RUNNING)
    names = [first.send(second, 1)]
    first.file.write_text("old, and only in the page cache")

    def send():
        if first.files.snapshot(first.volume, 1) != names[-1]:
            names.append(first.send(second, 1, names[-1]))
        copy = second.place / "diary" / names[-1]
        return Version.from_mark(read_version_mark(copy)).digest, (copy / "file").read_text()

    def is_round_due():
        return first.files.lacks_data_before_trial(first.volume, names[-1])

    seen = [is_round_due()]
    first.update(succeeds=succeeds, running=RUNNING, meanwhile=lambda: seen.extend((is_round_due(), send(), is_round_due())))
    before = ("old", "old, and only in the page cache")
    assert seen == [False, True, before, False]
    assert send() == first.start(1) == (("new", "new") if succeeds else before)
    first.write(b"later")
    assert send() == second.start(2) == ("new" if succeeds else "old", "later")
    kept = {folder.name: (folder / "file").read_text() for folder in (first.place / "diary/kept").iterdir()}
    assert kept == ({"before-first": before[1]} if succeeds else {"update-first": "new"})


@pytest.mark.parametrize("running", [(), RUNNING])
@pytest.mark.parametrize("succeeds", [True, False])
def test_the_replicator_knows_how_long_a_trial_has_lasted(first, running, succeeds):
    time.sleep(0.2)  # so that the data is clearly older than the trial
    began_s = time.time()
    measured = [first.files.measure_trial_s(first.volume)]

    def measure():
        time.sleep(0.1)
        assert 0.1 <= first.files.measure_trial_s(first.volume) <= time.time() - began_s + 0.02
        measured.append("on trial")

    first.update(succeeds=succeeds, running=running, meanwhile=measure)
    measured.append(first.files.measure_trial_s(first.volume))
    first.files.close(first.volume)
    assert [*measured, first.files.measure_trial_s(first.volume)] == [None, "on trial", None, None]


def test_a_node_that_has_missed_the_update_refuses_its_data_until_it_has_that_version(first, tmp_path, last):
    absent = Card(tmp_path, last).install(OLD)
    parent = first.send(absent, 1)
    absent.check()
    first.update()
    first.send(absent, 1, parent)
    with pytest.raises(DataElsewhereError, match="missed an update"):
        absent.start(2)
    assert not list((absent.place / "diary/kept").iterdir()), "its earlier copy may be weeks old"
    assert absent.install(replace(NEW, number=9, update="")).start(2) == ("new", "new")


def test_a_change_without_a_trial_marks_the_data_too(first, tmp_path, last):
    absent = Card(tmp_path, last).install(OLD)
    first.install(replace(NEW, update="")).check(is_open=True)
    first.send(absent, 1)
    with pytest.raises(DataElsewhereError):
        absent.check()


@pytest.mark.parametrize("is_told", [True, False])
def test_a_successor_starts_the_new_version_and_has_the_earlier_data(first, tmp_path, last, is_told):
    second = Card(tmp_path, last).install(OLD)
    update, parent = second.stage(), first.send(second, 1)
    first.update()
    if is_told:
        finish_update(second.records, Conclusion.NEW, "first")
    first.send(second, 1, parent)
    assert second.start(2) == ("new", "new")
    earlier = SnapshotData(update.volumes[0], update, second.place).find_saved_data("another-name", OLD)
    assert (earlier / "file").read_text() == "old"
