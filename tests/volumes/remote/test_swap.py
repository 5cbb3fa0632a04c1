"""A swap replaces one folder's content, and touches nothing else."""

import os
import subprocess
import tempfile
from pathlib import Path

import pytest

from picluster.volumes.remote import swap
from picluster.volumes.remote.folders import MARK

OLD = {"file": "old", "inner/deep/file": "old", "only old": "old"}
NEW = {"file": "new", "inner/other": "new"}


class Programs:
    """Runs them, but in place of a sync it notes what a power cut would leave of that folder."""

    def __init__(self):
        self.synced = []

    def __call__(self, *words, most_s):
        if words[0] == "sync":
            self.synced.append(read_files(Path(words[-1])))
        else:
            subprocess.run(words, timeout=most_s, check=True)


def make_folder(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def read_files(folder):
    return {file.relative_to(folder).as_posix(): file.read_text() for file in folder.rglob("*") if file.is_file()}


@pytest.mark.parametrize("copies", [False, True])
@pytest.mark.parametrize("keeps", [False, True])
def test_the_new_content_is_synced_and_the_marker_and_the_targets_of_links_stay(tmp_path, keeps, copies):
    run = Programs()
    folder = make_folder(tmp_path / "folder", OLD | {"marker": "note"})
    staged = make_folder(tmp_path / "staged", NEW)
    (folder / "link").symlink_to(make_folder(tmp_path / "elsewhere", OLD))
    kept = tmp_path / "kept/first"
    swap.replace_content(run, folder, staged, [folder / "marker"], keep_in=kept if keeps else None, copies=copies)
    assert run.synced == [NEW | {"marker": "note"}]
    assert sorted(entry.name for entry in folder.iterdir()) == ["file", "inner", "marker"]
    assert read_files(tmp_path / "elsewhere") == OLD
    assert (read_files(kept), (kept / "link").is_symlink()) == (OLD if keeps else {}, keeps)
    assert (read_files(staged), staged.exists()) == (NEW if copies else {}, copies)


def test_by_default_the_staged_files_are_moved_and_need_no_room(tmp_path):
    folder = make_folder(tmp_path / "folder", OLD)
    staged = make_folder(tmp_path / "staged", NEW)
    inode = (staged / "file").stat().st_ino
    swap.replace_content(Programs(), folder, staged, [])
    assert (folder / "file").stat().st_ino == inode


def test_files_from_another_file_system_are_copied(tmp_path):
    folder = make_folder(tmp_path / "folder", OLD)
    with tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
        staged = make_folder(Path(memory, "staged"), NEW)
        swap.replace_content(Programs(), folder, staged, [])
        assert (read_files(folder), staged.exists()) == (NEW, False)


def test_an_interrupted_emptying_goes_on(tmp_path):
    folder = make_folder(tmp_path / "folder", OLD)
    kept = make_folder(tmp_path / "kept", {"moved before": "old"})
    swap.empty_folder(Programs(), folder, [], kept)
    assert (read_files(folder), read_files(kept)) == ({}, OLD | {"moved before": "old"})


@pytest.mark.parametrize("copies", [False, True])
def test_modes_times_and_attributes_go_with_the_data_but_the_identity_stays(tmp_path, copies):
    folder = make_folder(tmp_path / "folder", OLD)
    staged = make_folder(tmp_path / "staged", NEW)
    kept = tmp_path / "kept"
    for path, mode in ((folder, 0o700), (staged, 0o1770)):
        path.chmod(mode)
        try:
            for name in (MARK, "user.app"):
                os.setxattr(path, name, path.name.encode())
        except OSError:
            pytest.skip("this file system has no extended attributes")
    os.utime(staged, (1_000, 1_000))
    swap.replace_content(Programs(), folder, staged, [], keep_in=kept, copies=copies)
    assert [path.stat().st_mode & 0o7777 for path in (folder, kept)] == [0o1770, 0o700]
    assert [os.getxattr(path, "user.app") for path in (folder, kept)] == [b"staged", b"folder"]
    assert (os.getxattr(folder, MARK), MARK in os.listxattr(kept), folder.stat().st_mtime) == (b"folder", False, 1_000)


@pytest.mark.needs("root")
def test_owners_go_with_the_data(tmp_path):
    os.chown(folder := make_folder(tmp_path / "folder", OLD), 1, 2)
    os.chown(staged := make_folder(tmp_path / "staged", NEW), 3, 4)
    swap.replace_content(Programs(), folder, staged, [], keep_in=tmp_path / "kept")
    assert [(path.stat().st_uid, path.stat().st_gid) for path in (folder, tmp_path / "kept")] == [(3, 4), (1, 2)]


def test_a_marker_replaces_a_link_keeps_its_first_note_and_is_synced(tmp_path):
    run = Programs()
    folder = make_folder(tmp_path / "folder", {"file": "old"})
    marker = folder / "marker"
    marker.symlink_to("file")
    for note in ("first", "second"):
        swap.place_marker(run, marker, note)
    assert marker.stat().st_mode & 0o7777 == 0o644
    os.utime(folder, (1_000, 1_000))
    for _ in range(2):
        swap.remove_marker(run, marker)
    assert run.synced == [{"file": "old", "marker": "first"}] * 2 + [{"file": "old"}] * 2
    assert folder.stat().st_mtime == 1_000
