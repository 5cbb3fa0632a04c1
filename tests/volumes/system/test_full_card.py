"""A takeover on a card that has no free block and no free inode, on real file systems."""

import errno
import itertools
import json
import os
import subprocess

import pytest

from picluster.volumes.rules.record import Record
from picluster.volumes.system.record_file import RecordFile
from tests.volumes.system import test_btrfs
from tests.volumes.system.pi import DATA, Pi

pytestmark, last = test_btrfs.pytestmark, test_btrfs.last
RECORD = Record(3, 1, "pi1", ("pi1", "pi2"))


def card(tmp_path, last):
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "-N", "64", tmp_path / "new", "200M"], check=True, capture_output=True)
    return Pi(tmp_path, last, tmp_path / "new")


def fill(place):
    """As root, so the blocks that ext4 reserves are taken too."""
    with (place / "filler").open("wb", buffering=0) as filler:
        for size in (1 << 20, 1 << 10):
            with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):  # noqa: PT012  it takes many steps
                for offset in itertools.count(os.fstat(filler.fileno()).st_size, size):
                    os.posix_fallocate(filler.fileno(), offset, size)
    with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):  # noqa: PT012  as above
        for number in itertools.count():
            (place / f"filler{number}").touch()


@pytest.mark.parametrize("stored", [None, '{"diary": [3, 1, "pi1", ["pi1", "pi2"]]}'], ids=["new", "0.3.0"])
def test_a_voter_with_a_full_card_records_also_after_a_reboot(tmp_path, last, stored):
    pi = card(tmp_path, last)
    if stored:
        (pi.place / "records.json").write_text(stored)
    assert RecordFile(pi.place / "records.json").read("diary") == (RECORD if stored else Record())
    fill(pi.place)
    for turn in (4, 5):
        records = RecordFile(pi.place / "records.json")
        for name in ("diary", *(f"volume-{number}" for number in range(40))):
            records.write(name, Record(turn, 1, "pi2", ("pi1", "pi2")))
        records.write("diary", Record(turn, 2, "pi2", ("pi2",)))
        pi = pi.after_a_power_cut()
        assert json.loads((pi.place / "records.json").read_text())["diary"] == [turn, 2, "pi2", ["pi2"]], "as 0.3.0 reads it"


def test_a_torn_write_leaves_the_record_before_it(tmp_path):
    RecordFile(tmp_path / "records.json").write("diary", RECORD)
    with (tmp_path / "records.new").open("r+b") as spare:
        spare.write(b'{"diary": [4, ' + b"\0" * 9_000)
    records = RecordFile(tmp_path / "records.json")
    assert records.read("diary") == RECORD
    records.write("album", RECORD)
    assert RecordFile(tmp_path / "records.json").read("album") == RECORD


def test_a_node_with_a_full_card_opens_its_copy_for_the_first_time(tmp_path, last):
    first, second = Pi(tmp_path, last).open(1), card(tmp_path, last)
    second.move_path_to_card()
    first.write(DATA)
    first.send(second, 1)
    fill(second.place)
    assert second.open(2).file.read_bytes() == DATA
    second.write(os.urandom(20_000_000))
    assert second.files.snapshot(second.volume, 2) == "2-1"


@pytest.mark.parametrize("content", [b"", bytes(40_000)])
def test_a_voter_whose_card_has_lost_the_records_has_none(tmp_path, content):
    path = tmp_path / "records.json"
    records = RecordFile(path)
    records.write("diary", RECORD)
    records.write("album", RECORD)
    path.write_bytes(content)
    assert RecordFile(path).read("diary") == Record()
    assert path.read_text().strip() == "{}"
