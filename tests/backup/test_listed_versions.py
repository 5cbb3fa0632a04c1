"""What dashboards say of backups agrees with the repository once a node has listed it."""

import shutil
import time
from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.backup.commands import backup, node_agent
from picluster.backup.record_correction import list_and_correct_records
from picluster.backup.system.node_files import Records
from picluster.backup.versions import Record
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


@pytest.fixture
def successor(tmp_path):
    """A node that has seen the repository vanish, and does not run the service. The repository is in the folder `away`."""
    desk, records = Desk(tmp_path), Records(tmp_path / "backups.json")
    (desk.data / "note").write_text("one")
    assert not desk.job.back_up(desk.service).failure
    node = SimpleNamespace(
        job=desk.job,
        records=records,
        backup=SimpleNamespace(to="pi3", also="", places=("pi3",)),
        place=SimpleNamespace(inventory=SimpleNamespace(backup=None)),
        list_versions_by_name=lambda: desk.job.list_versions_by_name([desk.service], ["pi1"]),
        list_local_services=lambda _names: [],
        find_paths_not_backed_up=lambda _names: {},
    )
    list_and_correct_records(node.list_versions_by_name, records, time.time())
    (tmp_path / "repository").rename(tmp_path / "away")
    with pytest.raises(BackupError):
        list_and_correct_records(node.list_versions_by_name, records, time.time())
    return node


@pytest.mark.slow
@pytest.mark.parametrize("other_failure", ["", "its dump has failed"])
def test_a_repository_that_is_back_ends_only_the_failure_of_its_absence(successor, tmp_path, other_failure):
    records = successor.records
    if other_failure:
        records.write("home", replace(records.read("home"), failure=other_failure))
    (tmp_path / "away").rename(tmp_path / "repository")
    [version] = list_and_correct_records(successor.list_versions_by_name, records, time.time())["home"]
    assert (records.read("home").backed_up_s, records.read("home").failure) == (version.time_s, other_failure)


@pytest.mark.slow
def test_a_new_repository_ends_the_failure_and_the_lost_backup_on_a_node_without_the_service(successor, monkeypatch):
    monkeypatch.setattr(backup, "open_chosen_repositories", lambda **_: [successor])
    monkeypatch.setattr(node_agent, "report_backups_now", lambda *_: None)
    assert backup.back_up_here((), also=False, new_repository=True, nightly=False, as_json=True) == 0
    assert successor.records.read("home") == Record()
