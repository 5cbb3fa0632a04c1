"""A card that cannot be read never looks like one without data."""

import errno
import os
from pathlib import Path

import pytest

from picluster.provision.remote import places
from picluster.provision.remote.commands import CommandFailed
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.volumes.remote import folders, holdings
from picluster.volumes.system.data_versions import read_version_mark

READERS = {
    "a file": ((Path, "read_bytes"), lambda top: Node(str(top)).read_text("/data")),
    "a note": ((Path, "read_bytes"), lambda top: places.read_json_note(Node(str(top)), "/data")),
    "a folder": ((Path, "iterdir"), lambda top: places.has_files(top / "data")),
    "the identity of a folder": ((os, "getxattr"), folders.read_folder_mark),
    "the writer of a folder": ((os, "getxattr"), folders.read_writer_mark),
    "the writer of a volume": ((os, "getxattr"), read_version_mark),
}


def fail_to_read(*_arguments, **_options):
    raise OSError(errno.EIO, "Input/output error")


@pytest.mark.parametrize("what", READERS)
def test_only_what_is_missing_is_empty(tmp_path, monkeypatch, what):
    call, read = READERS[what]
    assert not read(tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(*call, fail_to_read)
        with pytest.raises((OSError, Failure), match="Input/output error"):
            read(tmp_path)


def test_a_replica_that_cannot_be_read_is_named(tmp_path, monkeypatch):
    (tmp_path / "wiki").mkdir()
    assert holdings._list_copies(tmp_path) == ({}, [])
    monkeypatch.setattr(holdings, "find_newest_data", fail_to_read)
    assert holdings._list_copies(tmp_path) == ({}, ["wiki"])


@pytest.mark.parametrize(
    ("lines", "size"),
    [
        ((), None),
        (("du: cannot access 'a': No such file or directory", "4\t/srv"), 4096),
        (("du: cannot read directory 'a': Input/output error", "4\t/srv"), None),
    ],
)
def test_a_size_counts_only_if_du_has_seen_all_files(tmp_path, lines, size):
    class FailingCommands:
        def run(self, *words, **_options):
            raise CommandFailed(words, "failed", lines)

    assert holdings._measure_used_bytes(Node(str(tmp_path), FailingCommands()), "/srv") == size
