"""The backups of each release are listed and restored, with the real restic. `writers/backups.py` describes them."""

import stat
from dataclasses import replace

import pytest

from picluster.backup.system.data_stamps import DataStamps
from picluster.errors import BackupError
from picluster.provision.remote.node import Node
from tests.backup.test_job import Desk
from tests.stored.archives import list_releases, unpack

RELEASES = list_releases("backups")

pytestmark = [pytest.mark.slow, pytest.mark.needs("restic", "root")]


@pytest.fixture
def desk(tmp_path, release):
    desk = Desk(unpack("backups", release, tmp_path))
    desk.service = replace(desk.service, name="notes")
    return desk


@pytest.mark.parametrize("release", RELEASES)
def test_an_old_version_is_restored_and_the_next_backup_follows_it(desk, release):
    versions = desk.job.list_versions([desk.service])
    assert [version.marks for version in versions] == [(), ("before a restore",), ()]
    assert [version.number for version in versions] == ([0, 0, 0] if release == "0.2.0" else [1, 2, 3])
    counts = [content.files for version in versions for content in version.contents]
    assert counts == ([] if release in ("0.2.0", "0.3.0") else [2, 2, 2])
    (desk.data / "other").write_text("today")
    desk.restore(versions[0])
    status = (desk.data / "text").stat()
    assert sorted(path.name for path in desk.data.iterdir()) == ["folder", "text"]
    assert ((desk.data / "folder/link").read_text(), status.st_uid, stat.S_IMODE(status.st_mode)) == ("first", 1234, 0o640)
    *earlier, newest = desk.job.list_versions([desk.service])
    assert ([version.id for version in earlier], newest.number) == ([version.id for version in versions], 4)


@pytest.mark.parametrize("release", RELEASES[RELEASES.index("0.5.0") :])
def test_a_backup_is_refused_where_an_earlier_version_of_the_app_is_installed(desk, tmp_path, release):
    version = desk.job.list_versions([desk.service])[-1]

    def check_restore(state):
        node = Node(str(unpack("updates", release, tmp_path, state)))
        return DataStamps(node, lambda _volume: "").check_restore(desk.service, version)

    assert check_restore("updated") == ""
    with pytest.raises(BackupError, match="--any-version"):
        check_restore("installed")
