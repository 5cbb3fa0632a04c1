"""A listing that may lack files is never taken for the whole folder."""

import base64
import gzip

import pytest

from picluster.apps.moves.listings import read_listing
from picluster.errors import PiclusterError

ONE_FILE = b"f 5 8 1.0 1 2:3 0 0 644\0notes.db\0\0"


def encode(output):
    return base64.b64encode(gzip.compress(output)).decode()


def test_a_folder_that_was_read_in_part_is_refused_unless_the_caller_accepts_that():
    assert list(read_listing([encode(ONE_FILE + b"0")], "/data")) == [b"notes.db"]
    partial = [encode(ONE_FILE + b"1")]
    with pytest.raises(PiclusterError, match="some files in /data cannot be read"):
        read_listing(partial, "/data")
    assert list(read_listing(partial, "/data", is_strict=False)) == [b"notes.db"]


@pytest.mark.parametrize("is_strict", [True, False])
def test_output_that_was_cut_off_anywhere_is_refused(is_strict):
    output = encode(ONE_FILE + b"0")
    for length in range(len(output)):
        with pytest.raises(PiclusterError, match="/data cannot be listed"):
            read_listing([output[:length]], "/data", is_strict=is_strict)
