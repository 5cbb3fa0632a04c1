"""A file is replaced in one step, whatever an earlier attempt or another user has left beside it."""

import os
import sys

import pytest

from picluster.core.portable.atomic import open_replacement, write_atomically

posix_only = pytest.mark.skipif(sys.platform == "win32", reason="it needs modes and symbolic links")


def test_an_error_leaves_the_old_file_and_no_draft(tmp_path):
    def write_half():
        with open_replacement(tmp_path / "file", durable=True) as file:
            file.write(b"ne")
            raise KeyboardInterrupt

    write_atomically(tmp_path / "file", b"old")
    with pytest.raises(KeyboardInterrupt):
        write_half()
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == {"file": b"old"}


@posix_only
def test_a_link_in_place_of_the_draft_is_not_followed(tmp_path):
    (tmp_path / "other").write_bytes(b"kept")
    (tmp_path / "file.new").symlink_to("other")
    write_atomically(tmp_path / "file", b"new")
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == {"file": b"new", "other": b"kept"}


@posix_only
def test_a_secret_does_not_go_into_an_open_draft_that_was_left(tmp_path):
    (tmp_path / "key.new").touch()
    (tmp_path / "key.new").chmod(0o666)
    with open_replacement(tmp_path / "key", 0o600) as file:
        assert not os.fstat(file.fileno()).st_mode & 0o077


@posix_only
def test_the_mode_does_not_depend_on_the_umask(tmp_path):
    write_atomically(tmp_path / "file", b"", 0o666)
    assert (tmp_path / "file").stat().st_mode & 0o777 == 0o666
