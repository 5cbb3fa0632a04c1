"""Both sides of `picluster cp`, on real folders."""

import io
import os
import subprocess
import tarfile

import pytest

from picluster.core.console.parser import parse_options
from picluster.errors import PiclusterError
from picluster.services.commands.copy_files import CopyFilesOptions, parse_copy_order
from picluster.services.files.system.packing import list_tree, pack_tree
from picluster.services.files.system.unpacking import Owners, unpack_tree
from tests.services.files.cases import CASES, copy, make_files, pack, read_files


@pytest.fixture
def root(tmp_path):
    return make_files(tmp_path)


@pytest.mark.slow
def test_files_land_where_cp_puts_them(tmp_path):
    for number, (source, destination) in enumerate(CASES):
        theirs = make_files(tmp_path / f"theirs-{number}")
        done = subprocess.run(
            ["cp", "-a", f"from/{source}", f"to/{destination}"], cwd=theirs, capture_output=True, check=False
        )
        ours = copy(make_files(tmp_path / f"ours-{number}"), source, destination)
        assert ours == (done.returncode == 0, read_files(theirs)), (source, destination)


@pytest.mark.parametrize("is_mounted", [False, True])
def test_a_file_is_replaced_only_when_all_of_it_has_come(root, is_mounted):
    file = root / "to/file"
    mounts = [file] * is_mounted
    inode = file.stat().st_ino
    before = read_files(root)
    archive = pack(root / "from/to-note", follow_link=True)
    with pytest.raises(tarfile.ReadError):
        unpack_tree(io.BytesIO(archive[: tarfile.BLOCKSIZE + 3]), str(file), Owners.CALLER, mounts=mounts)
    assert read_files(root) == before
    unpack_tree(io.BytesIO(archive), str(file), Owners.CALLER, mounts=mounts)
    assert (file.read_text(), file.stat().st_ino == inode) == ("from/note", is_mounted)


@pytest.mark.needs("root")
@pytest.mark.parametrize(("owners", "expected"), [(Owners.DESTINATION, [7, 8, 7, 7]), (Owners.SOURCE, [5, 5, 5, 5])])
def test_owners_are_those_of_the_destination_or_of_the_source(root, owners, expected):
    subprocess.run(["chown", "-Rh", "5", root / "from"], check=True)
    (root / "from/theme/a b").chmod(0o4750)
    theme = root / "to/filled/theme"
    os.chown(theme, 7, 7)
    os.chown(theme / "a b", 8, 8)
    unpack_tree(io.BytesIO(pack(root / "from/theme")), str(theme.parent), owners)
    assert [(theme / name).lstat().st_uid for name in (".", "a b", "deep/ü$(x)", "link")] == expected
    assert (theme / "a b").stat().st_mode & 0o7777 == (0o4750 if owners is Owners.SOURCE else 0o750)


def test_a_folder_that_exists_keeps_its_mode_and_files_keep_their_time(root):
    (root / "to/folder").chmod(0o700)
    os.utime(root / "from/theme/a b", (5, 5))
    copy(root, "theme/.", "folder")
    assert ((root / "to/folder").stat().st_mode & 0o777, (root / "to/folder/a b").stat().st_mtime) == (0o700, 5)


@pytest.mark.parametrize("name", ["../stray", "{root}/stray", "to-folder/stray"])
def test_no_name_leads_out_of_the_destination(root, name):
    before = read_files(root)
    archive = io.BytesIO(tarfile.TarInfo(name.format(root=root)).tobuf())
    with pytest.raises(PiclusterError, match="would be outside"):
        unpack_tree(archive, str(root / "to"), Owners.CALLER, is_one_tree=False)
    assert read_files(root) == before


def test_streams_fit_the_real_tar(root):
    (root / "from/twin").hardlink_to(root / "from/note")
    archive = subprocess.check_output(["tar", "-c", "."], cwd=root / "from")
    unpack_tree(io.BytesIO(archive), str(root / "to/folder"), Owners.CALLER, is_one_tree=False)
    subprocess.run(["tar", "-x"], input=pack(root / "to/folder"), cwd=root, check=True)
    assert read_files(root / "folder") == read_files(root / "from")


def test_a_pipe_is_named_and_a_file_that_shrinks_fails(root):
    os.mkfifo(root / "from/pipe")
    tree = list_tree(str(root / "from"), follow_link=False)
    assert tree.describe_left_out().endswith(f"skipped: {root}/from/pipe")
    (root / "from/note").write_text("")
    with pytest.raises(PiclusterError, match="note shrank"):
        list(pack_tree(tree))


@pytest.mark.parametrize("local", ["theme", "./a:b", "/a:b", r"C:\theme", "-"])
def test_the_direction_follows_from_the_word_with_the_container(local):
    for words, is_upload in (([local, "git/db:/a:b"], True), (["git/db:/a:b", local], False)):
        name, order = parse_copy_order(parse_options(CopyFilesOptions, words, "cp"))
        assert (name, order.path, order.is_upload) == ("git/db", "/a:b", is_upload)


@pytest.mark.parametrize("words", [["a", "b"], ["git:/a", "wiki:/b"], ["a", "git:"], ["git:/a", ""]])
def test_exactly_one_path_is_in_a_container(words):
    with pytest.raises(PiclusterError, match=r"APP:PATH|both paths"):
        parse_copy_order(parse_options(CopyFilesOptions, words, "cp"))


def test_a_tar_file_that_is_cut_off_anywhere_fails(root):
    archive = pack(root / "from/theme")
    for length in range(0, len(archive) - tarfile.BLOCKSIZE, 128):
        with pytest.raises(tarfile.ReadError):
            unpack_tree(io.BytesIO(archive[:length]), str(root / "to"), Owners.CALLER, is_one_tree=False)


@pytest.mark.needs("root")
def test_folders_that_a_tar_file_lacks_get_the_destinations_owner(root):
    os.chown(root / "to", 7, 7)
    archive = subprocess.check_output(["tar", "-c", "from/theme/a b"], cwd=root)
    unpack_tree(io.BytesIO(archive), str(root / "to"), Owners.DESTINATION, is_one_tree=False)
    assert [path.stat().st_uid for path in (root / "to/from").rglob("*")] == [7, 7]
