"""The data during an update, on real file systems."""

import os
import subprocess
from contextlib import ExitStack
from dataclasses import replace

import pytest

from picluster.errors import VolumeError
from picluster.services.updates.record import UpdateRecord, UpdateVolume
from picluster.services.updates.system.data import CopiedFiles, SnapshotData, choose_version_for_data
from picluster.volumes.system.data_versions import read_version_mark
from tests.loops import MISSING
from tests.volumes.system.pi import Pi

UPDATE = UpdateRecord("diary", "first", ("diary.service",), ("diary",))


def data_on(pi, update=UPDATE):
    return SnapshotData(UpdateVolume("diary", pi.volume.path, snapshots=True), update, pi.place)


def copy(source, target, parent=None):
    name = source.files.snapshot(source.volume, 1)
    target.files.prepare(target.volume)
    if name != parent:
        target.files.receive(target.volume, name, source.files.send(source.volume, name, parent))
    return name


@pytest.mark.slow
@pytest.mark.needs("btrfs", "mke2fs")
@pytest.mark.skipif(bool(MISSING), reason=f"needs {MISSING}")
def test_other_nodes_and_a_power_cut_get_the_new_data_only_with_its_mark(tmp_path):
    with ExitStack() as last:
        here, there = Pi(tmp_path, last).open(1), Pi(tmp_path, last)
        here.write(b"old")
        data = data_on(here)
        data.begin_trial()
        data.mount_trial_data()
        here.write(b"new")
        first = copy(here, there)
        assert (there.place / "diary" / first / "file").read_bytes() == b"old"
        assert not data_on(there).has_arrived()
        cut = here.after_a_power_cut().open(1)
        assert (cut.file.read_bytes(), data_on(cut).has_new_data()) == (b"old", False)

        data.commit()
        cut = here.after_a_power_cut().open(1)
        assert (cut.file.read_bytes(), data_on(cut).has_new_data()) == (b"new", True)
        data.keep_new()
        assert (data.saved / "file").read_bytes() == b"old"
        copy(here, there, first)
        assert data_on(there).has_arrived()
        assert (there.open(2).file.read_bytes(), data_on(there).has_new_data()) == (b"new", True)

        subprocess.run(["fallocate", "--length=115M", here.file.with_name("large")], check=True)
        here.files.tidy(here.volume)
        assert not data.saved.exists(), "the service needs the space"


def test_a_folder_comes_back_and_what_the_new_version_wrote_is_kept(tmp_path):
    folder = tmp_path / "diary"
    folder.mkdir()
    (folder / "file").write_text("old")
    volume = UpdateVolume("diary", str(folder))
    data = CopiedFiles(volume, UPDATE, tmp_path / "copies")
    assert data.can_save()
    data.begin_trial()
    (folder / "file").write_text("new")
    (folder / "added").touch()
    data.begin_trial()  # as after an interruption
    for _ in range(2):
        data.undo()
        assert {file.name: file.read_text() for file in folder.iterdir()} == {"file": "old"}
        assert (data.trial / "file").read_text() == "new"

    (folder / "file").write_text("later")
    back = CopiedFiles(
        volume, replace(UPDATE, id="second", rolls_back="first", data_from=UPDATE.saved_name), data.kept.parent
    )
    back.begin_trial()
    assert ((folder / "file").read_text(), (back.saved / "file").read_text()) == ("old", "later")


@pytest.fixture
def mirror(tmp_path):
    """A mounted volume in which the new version has written, as the node of the trial and the other node see it."""
    folder = tmp_path / "diary"
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "mirror", folder], check=True)
    try:
        (folder / "file").write_text("old")
        volume = UpdateVolume("diary", str(folder), mirrored=True)
        here = CopiedFiles(volume, replace(UPDATE, proven_s=1.0), tmp_path / "here")
        here.begin_trial()
        (folder / "file").write_text("new")
        yield folder, here, CopiedFiles(volume, UPDATE, tmp_path / "there")
    finally:
        subprocess.run(["umount", folder], check=True)


@pytest.mark.needs("root")
def test_the_undo_of_a_mirror_is_not_repeated_on_what_the_other_node_wrote(mirror):
    folder, here, _ = mirror
    here.undo()
    assert {file.name: file.read_text() for file in folder.iterdir()} == {"file": "old"}
    (folder / "file").write_text("weeks later")
    here.undo()
    assert (folder / "file").read_text() == "weeks later"


@pytest.mark.needs("root")
def test_an_undone_mirror_has_no_mark_of_the_trial(mirror):
    folder, here, _ = mirror
    here.undo()
    assert read_version_mark(folder) == ""


@pytest.mark.needs("root")
def test_a_mirror_that_keeps_its_new_data_is_marked_and_can_be_rolled_back(mirror):
    folder, here, _ = mirror
    for name in ("before-earlier", "rolled-back-earlier"):
        (here.kept / name).mkdir()
    here.keep_new()
    assert here.has_new_data()
    assert sorted(path.name for path in here.kept.iterdir()) == [here.saved.name, "rolled-back-earlier"]

    rollback = replace(UPDATE, id="second", rolls_back="first", data_from=UPDATE.saved_name)
    back = CopiedFiles(UpdateVolume("diary", str(folder), mirrored=True), rollback, here.kept.parent)
    back.begin_trial()
    assert ((folder / "file").read_text(), back.is_on_trial()) == ("old", True)
    back.undo()
    assert ((folder / "file").read_text(), read_version_mark(back.saved)) == ("new", "")


@pytest.mark.needs("root")
def test_a_mirror_that_is_half_refilled_is_refused_until_the_undo_is_complete(mirror):
    folder, here, there = mirror
    (here.saved / "too large").write_bytes(os.urandom(2 << 20))
    with pytest.raises(VolumeError):
        here.undo()
    assert not there.has_new_data()
    for use in (there.check_complete, there.begin_trial, there.undo):
        with pytest.raises(VolumeError, match="is incomplete"):
            use()
    (here.saved / "too large").unlink()
    here.undo()
    there.check_complete()
    assert {file.name: file.read_text() for file in folder.iterdir()} == {"file": "old"}


@pytest.mark.needs("root")
def test_data_that_has_arrived_in_part_gets_the_later_version_and_a_warning(mirror, tmp_path):
    arrived = mirror[2]
    plain, behind = (CopiedFiles(UpdateVolume("b", str(tmp_path), mirrored=one), UPDATE) for one in (False, True))
    assert choose_version_for_data(UPDATE, [arrived, plain]) == (True, False)
    assert choose_version_for_data(UPDATE, [behind, plain]) == (False, False)
    assert choose_version_for_data(UPDATE, [arrived, behind]) == (True, True)
    assert choose_version_for_data(replace(UPDATE, rolls_back="earlier"), [arrived, behind]) == (False, True)
