"""A backup never takes the last space of the card that has its repository or its cache."""

import os
import shutil
import subprocess
from dataclasses import replace
from itertools import count
from pathlib import Path

import pytest

from picluster.backup.job import BackupJob
from picluster.backup.repository import Repository
from picluster.backup.system.repository_space import compute_reserve
from picluster.backup.versions import TAG
from picluster.core.model.backup import Backup
from picluster.errors import BackupError, RepositoryFullError
from picluster.provision.remote.node import Node
from picluster.services.volume_data.remote import kept
from picluster.volumes.rules.space_ranks import Rank
from picluster.volumes.space.system.image import compute_withheld_bytes, measure_room
from tests.backup.test_job import Desk
from tests.loops import small_file_system
from tests.support.restic_keys import make_repository

pytestmark = [pytest.mark.scenario, pytest.mark.needs("restic", "root")]
MB = 1_000_000


@pytest.fixture
def desk(tmp_path, card):
    desk = Desk(tmp_path)
    make_repository(card / "repository", "word")
    desk.job = desk.job_at(card / "repository")
    return desk


@pytest.fixture
def card(tmp_path):
    """An ext4 of 12 GB, whose reserve is 250 MB."""
    image = tmp_path / "image"
    card = tmp_path / "card"
    card.mkdir()
    subprocess.run(["mkfs.ext4", "-q", "-m0", "-O", "^has_journal", image, "12G"], check=True, capture_output=True)
    subprocess.run(["mount", "-o", "loop,nobarrier,noinit_itable", image, card], check=True)
    yield card
    subprocess.run(["umount", "--lazy", card], check=True)
    image.unlink()


def leave_free(card, free_bytes):
    with (card / "filler").open("wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(card).free - free_bytes)


def test_a_backup_that_does_not_fit_ends_and_gives_its_space_back(desk, card):
    leave_free(card, 255 * MB)
    (desk.data / "film").write_bytes(os.urandom(300 * MB))
    failure = desk.job.back_up(desk.service).failure
    (desk.data / "film").write_text("short")
    assert "is too full for this backup" in failure
    assert shutil.disk_usage(card).free > 254 * MB
    assert desk.job.back_up(desk.service).failure == ""


def share_the_card(desk, card):
    (card / "volumes").mkdir()
    place = str(card / "repository")
    repository = Repository(place, {"RESTIC_REPOSITORY": place}, data_paths=("/missing", str(card / "volumes")))
    desk.job._dependencies.restic._find_repository = lambda: repository


def test_a_backup_fails_before_a_replica_stops_growing(desk, card):
    share_the_card(desk, card)
    leave_free(card, compute_reserve(shutil.disk_usage(card).total, is_shared=True) + 5 * MB)
    (desk.data / "film").write_bytes(os.urandom(300 * MB))
    assert "is too full for this backup" in desk.job.back_up(desk.service).failure
    assert desk.records["home"].failure, "status and the notifier report it"
    assert measure_room(card) - compute_withheld_bytes(Rank.CURRENT_COPY) > 500 * MB


def test_a_restore_does_not_wait_for_the_room_of_apps(desk, card):
    share_the_card(desk, card)
    leave_free(card, 1_000 * MB)
    (desk.data / "note").write_text("note")
    assert "is too full" in desk.job.back_up(desk.service).failure
    assert desk.job.back_up_before_restore(desk.service) == ""


def back_up_note(desk, size_bytes=4):
    (desk.data / "note").write_bytes(note := os.urandom(size_bytes))
    assert desk.job.back_up(desk.service).failure == ""
    return desk.job.list_versions([desk.service])[-1], note


def list_kept(desk):
    """The folders that `services kept` offers to restore as the whole volume."""
    volume = kept.VolumePlace("home", str(desk.data), is_copied=False)
    return [piece.path for piece in kept._find_kept_folders(Node(), volume) if piece.folders == [""]]


def test_data_that_has_outgrown_the_repository_is_set_aside_and_outlasts_backups_and_restores(desk, card):
    version, note = back_up_note(desk)
    leave_free(card, 255 * MB)
    (desk.data / "note").write_bytes(runaway := os.urandom(20 * MB))
    desk.restore(version)
    assert (desk.data / "note").read_bytes() == note
    assert shutil.disk_usage(card).free > 254 * MB
    result = desk.job.back_up(desk.service)
    assert (result.failure, result.bytes) == ("", len(note))
    desk.restore(version)
    assert not desk.kept.folder
    assert [(folder / "note").read_bytes() == runaway for folder in list_kept(desk)] == [True]


def test_large_data_with_few_changes_is_still_backed_up_before_a_restore(desk, card):
    version, _ = back_up_note(desk, 20 * MB)
    leave_free(card, 255 * MB)
    (desk.data / "new").write_text("new")
    desk.restore(version)
    assert desk.job.list_versions([desk.service])[-1].before_restore
    assert not list_kept(desk)


def test_a_large_backup_before_a_restore_leaves_the_room_of_apps_if_it_can(desk, card):
    share_the_card(desk, card)
    back_up_note(desk)
    leave_free(card, 1_000 * MB)
    (desk.data / "film").write_bytes(os.urandom(8 * MB))
    assert [desk.job.fits_in_repository(desk.service, urgent_bytes=most * MB) for most in (5, 10)] == [False, True]


def test_data_that_fits_nowhere_is_refused_before_anything_changes(desk, card):
    desk.data.rmdir()
    with small_file_system(desk.data, 30 * MB):
        version, _ = back_up_note(desk, 15 * MB)
        leave_free(card, 255 * MB)
        (desk.data / "note").write_bytes(os.urandom(20 * MB))
        before = desk.content()
        with pytest.raises(BackupError, match=r"pi3 is too full.*--discard-current$"):
            desk.restoring.can_back_up_first(desk.service, desk.restoring.plan_restore(desk.service, version))
        assert desk.content() == before


def test_a_backup_before_a_restore_that_runs_out_of_room_gives_its_space_back(desk, card):
    back_up_note(desk)
    leave_free(card, 290 * MB)
    (desk.data / "film").write_bytes(os.urandom(300 * MB))
    with pytest.raises(RepositoryFullError):
        desk.job.back_up_before_restore(desk.service)
    assert shutil.disk_usage(card).free > 289 * MB


def test_a_repository_that_takes_no_backup_does_not_stop_a_restore(desk, card):
    version, note = back_up_note(desk)
    (desk.data / "note").write_text("today")
    plan = desk.restoring.plan_restore(desk.service, version)
    desk.restoring.fetch(plan)
    (card / "repository").rename(card / "gone")
    assert desk.restoring.keep_present_data(desk.service, plan, backs_up=True).problem
    desk.restoring.swap_in_version(desk.service, plan)
    assert [(folder / "note").read_bytes() for folder in (desk.data, *list_kept(desk))] == [note, b"today"]


@pytest.mark.parametrize("renames", range(4))
def test_setting_aside_loses_nothing_to_a_power_cut(tmp_path, monkeypatch, renames):
    desk = Desk(tmp_path)
    for name in "abc":
        (desk.data / name).write_text(name)
    rename, done = Path.rename, count()

    def rename_until_the_cut(path, target):
        if next(done) == renames:
            raise KeyboardInterrupt
        return rename(path, target)

    monkeypatch.setattr(Path, "rename", rename_until_the_cut)
    with pytest.raises(KeyboardInterrupt):
        desk.files.set_aside(desk.service.volumes)
    assert desk.files.has_unfinished_restore(desk.service.volumes[0])
    name = desk.files.finish_setting_aside(desk.service.volumes)
    desk.files.clear(desk.service.volumes[0])
    assert list_kept(desk) == [desk.data / name]
    assert sorted(file.name for file in (desk.data / name).iterdir()) == [*"abc"]


def test_a_long_attempt_that_did_not_fit_is_repeated_weekly_or_by_hand(desk, card):
    days = [0]
    clock = (600.0 * tick + 86_400 * days[0] + 1e9 for tick in count())
    job = BackupJob(replace(desk.job._dependencies, now_s=lambda: next(clock)), Backup("pi3"))
    (desk.data / "note").write_text("note")
    for day, nightly in ((8, True), (9, False)):
        leave_free(card, 249 * MB)
        assert "is too full" in job.back_up(desk.service, nightly=True).failure
        (card / "filler").unlink()
        assert "is too full" in job.back_up(desk.service, nightly=True).failure
        days[0] = day
        assert job.back_up(desk.service, nightly=nightly).failure == ""


def test_old_versions_give_way_when_the_owner_wants_fewer(desk, card):
    node = desk.job._dependencies
    for day in (1, 10, 20):
        (desk.data / "film").write_bytes(os.urandom(3 * MB))
        date = f"--time=2020-01-{day:02} 03:00:00"
        node.restic.run("backup", "--host=cluster", f"--tag={TAG}", "--tag=home", date, str(desk.data))
    leave_free(card, 249 * MB)
    assert "is too full" in desk.job.back_up(desk.service).failure
    assert len(desk.job.list_versions([desk.service])) == 3
    assert BackupJob(node, Backup("pi3", days=1, weeks=0, months=0)).back_up(desk.service).failure == ""


def test_a_full_card_gets_no_cache(desk):
    (desk.data / "note").write_text("note")
    with small_file_system(desk.place / "cache", 10 * MB) as cache:
        leave_free(cache, 100_000)
        assert desk.job.back_up(desk.service).failure == ""
        assert [file.name for file in cache.iterdir()] == ["filler"]
