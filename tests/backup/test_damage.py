"""A repository that is damaged or gone is noticed and repaired: with the real restic, whose files are changed here."""

import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.backup.damage import SHARES, RepositoryRepair
from picluster.backup.repository import Repository
from picluster.backup.system.node_files import Records
from picluster.backup.versions import PlaceRecord, Record
from picluster.backup.worker import build_reports
from tests.backup.test_job import Desk
from tests.support.restic_keys import make_repository

with_restic = pytest.mark.needs("restic")
SFTP_SERVER = "/usr/lib/openssh/sftp-server"


@pytest.fixture
def desk(tmp_path):
    make_repository(tmp_path / "repository", "word")
    return Desk(tmp_path)


def spoil(file: Path):
    file.chmod(0o600)
    with file.open("r+b") as opened:
        opened.seek(100)
        opened.write(bytes(16))


def new_pack(desk, name):
    """Backs up one more file; returns the pack that has it."""
    before = set(desk.place.glob("repository/data/*/*"))
    (desk.data / name).write_bytes(os.urandom(100_000))
    assert not desk.job.back_up(desk.service).failure
    return max(set(desk.place.glob("repository/data/*/*")) - before, key=lambda pack: pack.stat().st_size)


def repaired(desk):
    damage = RepositoryRepair(desk.job._dependencies, desk.job)
    damage.remove_damaged_files()
    assert not desk.job.back_up(desk.service, everything=True).failure
    return damage.mark_lost_versions()


@with_restic
@pytest.mark.scenario
def test_a_damaged_pack_is_found_in_its_night_and_repaired_from_the_present_data(desk):
    pack, damage = new_pack(desk, "photo"), RepositoryRepair(desk.job._dependencies, desk.job)
    before = desk.content()
    spoil(pack)
    desk.places["pi3"] = PlaceRecord(share=int(pack.name[:2], 16) % SHARES + SHARES - 1)
    damage.check_next_share()
    assert not desk.places["pi3"].damage, "only a share is read"
    damage.check_next_share()
    damage.check_next_share()
    assert "picluster backup --repair" in desk.places["pi3"].damage, "a sound share takes nothing back"
    assert (repaired(desk), desk.places["pi3"].damage) == ([], "")
    (desk.data / "photo").unlink()
    desk.restore(desk.job.list_versions([desk.service])[0])
    assert desk.content() == before


@with_restic
@pytest.mark.scenario
@pytest.mark.needs("sshd")
def test_a_version_that_cannot_be_repaired_is_marked_also_over_sftp(desk):
    place = {"RESTIC_REPOSITORY": f"sftp:me@pi3:{desk.place}/repository"}
    desk.job._dependencies.restic._find_repository = lambda: Repository("pi3", place, ("-o", f"sftp.command={SFTP_SERVER}"))
    new_pack(desk, "kept")
    spoil(new_pack(desk, "deleted"))
    (desk.data / "deleted").unlink()
    [lost] = repaired(desk)
    assert (lost.number, lost.marks, bool(desk.places["pi3"].damage)) == (2, ("damaged",), True)
    damage = RepositoryRepair(desk.job._dependencies, desk.job)
    damage.delete_versions([lost])
    assert (damage.mark_lost_versions(), desk.places["pi3"].damage) == ([], "")
    assert [version.number for version in desk.job.list_versions([desk.service])] == [1, 3]


@with_restic
@pytest.mark.scenario
def test_a_damaged_index_snapshot_and_tree_are_repaired(desk):
    data = new_pack(desk, "photo")
    for file in desk.place.glob("repository/*/**/*"):
        if file.is_file() and file != data and file.parent.name != "keys":
            spoil(file)
    RepositoryRepair(desk.job._dependencies, desk.job).check_next_share()
    assert "is damaged" in desk.places["pi3"].damage
    assert (repaired(desk), desk.places["pi3"].damage) == ([], "")


@with_restic
@pytest.mark.scenario
def test_a_repository_that_has_vanished_is_begun_anew_only_on_request(desk):
    new_pack(desk, "photo")
    shutil.rmtree(desk.place / "repository")
    assert "picluster backup --new-repository" in desk.job.back_up(desk.service).failure
    desk.places.clear()  # a successor, which only hears that there were backups
    desk.job._dependencies = replace(desk.job._dependencies, has_backups=lambda: True)
    assert "is missing, along with" in desk.job.back_up(desk.service).failure
    assert not (desk.place / "repository").exists()
    desk.job.begin_repository()
    assert not desk.job.back_up(desk.service).failure


def test_damage_and_a_failure_at_the_second_place_are_reported_to_the_agent(tmp_path):
    def failure_age(*places):
        return next(build_reports(["home"], tmp_path / "backups.json", 100.0, places)).failure_age_s

    records = Records(tmp_path / "backups.json")
    records.write_place("/mnt/old", PlaceRecord(damage="it is damaged"))
    records.write("home", Record(90.0))
    records.write("home+also", Record(failed_s=95.0, failure="it is full"))
    assert (failure_age("pi3"), failure_age("pi3", "/mnt/usb"), failure_age("/mnt/old")) == (None, 5, 0)
