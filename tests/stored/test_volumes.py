"""The copied volumes of each release open, on real file systems. `writers/volumes.py` describes them."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from picluster.core.model.containers import Volume
from picluster.provision.versions import Version
from picluster.volumes.system.btrfs import VolumeFiles
from picluster.volumes.system.data_versions import read_version_mark
from picluster.volumes.system.record_file import RecordFile
from tests.loops import MISSING
from tests.stored.archives import list_releases, unpack

IDENTITY = "5eed5eed5eed5eed"
WITHOUT_LINEAGE = ("0.2.0", "0.3.0")

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("btrfs"),
    pytest.mark.skipif(bool(MISSING), reason=f"needs {MISSING}"),
    pytest.mark.parametrize("release", list_releases("volumes")),
]


@pytest.fixture
def prepare(tmp_path, release):
    def prepare_node(node):
        files = VolumeFiles(unpack("volumes", release, tmp_path, node), node, stamps=tmp_path / "stamps")
        volume = Volume("diary", str(tmp_path / node), ("pi1", "pi2"), 4, 150)
        last.callback(files.release, volume)
        last.callback(files.close, volume)
        files.prepare(volume)
        return files, volume

    with ExitStack() as last:
        yield prepare_node


def check_data(files, volume, release, text):
    file = Path(volume.path, "text")
    assert (file.read_text(), file.stat().st_uid) == (text, 1234)
    lineage = files.lineage(volume)
    writer = Version.from_mark(read_version_mark(file.parent))
    expected = ("", (), "") if release in WITHOUT_LINEAGE else (IDENTITY, ("1-3",), "0123456789abcdef")
    assert (lineage.identity, lineage.ancestors, writer.digest) == expected


def test_the_holder_has_its_newest_data_and_what_it_has_set_aside(prepare, tmp_path, release):
    files, volume = prepare("pi1")
    assert (files.snapshots(volume), files.position(volume)) == (["2-1", "2-2"], "2-3")
    files.open(volume, 3)
    check_data(files, volume, release, "third")
    assert [file.read_text() for file in (tmp_path / release).glob("pi1/diary/kept/*/text")] == ["set aside"]


def test_the_copy_takes_over_with_its_last_snapshot(prepare, release):
    files, volume = prepare("pi2")
    assert (files.snapshots(volume), files.position(volume)) == (["2-1", "2-2"], "2-2")
    has_spool = release not in ("0.2.0", "0.3.0", "0.4.0", "0.5.0")
    assert files.get_spooled_snapshot(volume) == ("2-2" if has_spool else "")
    files.open(volume, 3)
    check_data(files, volume, release, "second")


def test_the_copy_goes_on_with_a_difference(prepare, release):
    (holder, original), (files, volume) = prepare("pi1"), prepare("pi2")
    holder.open(original, 3)
    name = holder.snapshot(original, 3)
    files.apply_spool(volume)
    files.receive(volume, name, holder.send(original, name, "2-2"))
    files.open(volume, 4)
    check_data(files, volume, release, "third")


def test_a_voter_remembers_which_copies_are_current(tmp_path, release):
    record = RecordFile(unpack("volumes", release, tmp_path, "records.json")).read("diary")
    assert (record.turn, record.count, record.writer, record.current, record.had_data) == (2, 3, "pi1", ("pi1", "pi2"), True)
    assert (record.identity, record.floor) == (("", "") if release in WITHOUT_LINEAGE else (IDENTITY, "2-1"))
