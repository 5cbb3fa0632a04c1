"""What dashboards say of backups agrees with the repository once a node has listed it."""

import shutil
import time

import pytest

from picluster.backup.record_correction import list_and_correct_records
from picluster.backup.system.node_files import Records
from picluster.errors import BackupError
from tests.backup.test_job import Desk

pytestmark = pytest.mark.needs("restic")


@pytest.mark.slow
def test_a_new_card_learns_of_the_versions_and_a_vanished_repository_is_a_failure(tmp_path):
    desk, records = Desk(tmp_path), Records(tmp_path / "backups.json")
    (desk.data / "note").write_text("one")
    assert not desk.job.back_up(desk.service).failure

    def listed():
        return list_and_correct_records(
            lambda: desk.job.list_versions_by_name([desk.service], ["pi1"]), records, time.time()
        )

    [version] = listed()["home"]
    assert (records.read("home").backed_up_s, records.read("home").failure) == (version.time_s, "")
    shutil.rmtree(tmp_path / "repository")
    with pytest.raises(BackupError):
        listed()
    assert "is missing, along with" in records.read("home").failure
