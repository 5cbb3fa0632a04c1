"""Backups with the real restic, of directories on this machine."""

import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

import pytest

from picluster.backup.job import BackupJob
from picluster.backup.job_dependencies import JobDependencies
from picluster.backup.repository import Repository
from picluster.backup.restoring import Restorer
from picluster.backup.system.restic import Restic
from picluster.backup.system.service_data import ServiceData
from picluster.backup.versions import Record, find_version
from picluster.core.model.backup import Backup
from picluster.core.model.containers import Volume
from picluster.core.model.services import RunMode, Service
from picluster.errors import BackupError
from tests.needs import need
from tests.patience import until
from tests.support.restic_keys import make_repository

pytestmark = pytest.mark.slow

COMPLETE = 64
"""Digits in the name of a lock that is written completely."""


class Unpausable(ServiceData):
    """There is no systemd here that could pause a service."""

    pauses = 0

    @contextmanager
    def pause(self, _service: Service, _most_s: int) -> Iterator[object]:
        self.pauses += 1
        yield lambda: True


class Desk:
    """A node with one service, and a repository beside it."""

    def __init__(self, place):
        self.place, self.data, self.records = place, place / "srv/home", {}
        self.data.mkdir(parents=True)
        (place / "password").write_text("word\n")
        self.service = Service(
            "home", "home.service", RunMode.ONCE, "web", volumes=(Volume("home", str(self.data), ("pi1",)),)
        )
        self.files = Unpausable(place / "volumes", place / "locks", fstab=str(place / "fstab"))
        self.places = {}
        self.job = self.job_at(place / "repository")

    def job_at(self, repository, node="pi1", password="password"):  # noqa: S107  the name of a file
        restic = Restic(
            lambda: Repository(str(repository), {"RESTIC_REPOSITORY": str(repository)}),
            str(self.place / password),
            str(self.place / "cache"),
        )
        read, write = lambda name: self.records.get(name, Record()), self.records.__setitem__
        outside = JobDependencies(node, "cluster", restic, self.files, time.time, lambda *_: None, read, write)
        outside = replace(outside, read_places=lambda: self.places, write_place=self.places.__setitem__)
        return BackupJob(outside, Backup("pi3"))

    @property
    def restoring(self):
        return Restorer(self.job._dependencies, self.job)

    def restore(self, version, into=None):
        plan = self.restoring.plan_restore(self.service, version, into)
        backs_up = self.restoring.can_back_up_first(self.service, plan)
        if plan.beside:
            self.restoring.fetch(plan)
        self.kept = self.restoring.keep_present_data(self.service, plan, backs_up=backs_up)
        if plan.beside:
            self.restoring.swap_in_version(self.service, plan)
        else:
            self.restoring.clear_volumes(plan)
            self.restoring.refill(self.service, plan)
        return plan

    def content(self):
        """Everything that a restore has to bring back."""
        headers = "--pax-option=exthdr.name=%d/headers/%f,delete=atime,delete=ctime"
        words = ["tar", "--create", "--sort=name", "--format=posix", headers, "."]
        return subprocess.run(words, cwd=self.data, capture_output=True, check=True).stdout


@pytest.fixture
def new_desk(tmp_path):
    """The first backup has to make the repository."""
    need("restic")
    return Desk(tmp_path)


@pytest.fixture
def desk(new_desk):
    make_repository(new_desk.place / "repository", "word")
    return new_desk


def test_a_restore_brings_back_every_byte_and_a_second_one_undoes_it(desk):
    (desk.data / "sub").mkdir(mode=0o750)
    (desk.data / "sub/numbers").write_bytes(os.urandom(300_000))
    (desk.data / "run").write_text("#!/bin/sh")
    (desk.data / "run").chmod(0o4711)
    (desk.data / "link").symlink_to("sub/numbers")
    (desk.data / ".hidden").write_text("seen")
    os.utime(desk.data / "run", ns=(1, 1_234_567_890_123_456_789))
    desk.data.chmod(0o2770)
    before = desk.content()
    done = desk.job.back_up(desk.service)
    assert (done.failure, done.files, done.changed_files) == ("", 3, 3)

    (desk.data / "sub/numbers").write_text("spoilt")
    (desk.data / "run").unlink()
    (desk.data / "new").write_text("new")
    spoilt = desk.content()
    [version] = desk.job.list_versions([desk.service])
    desk.restore(version)
    assert desk.content() == before

    aside = find_version(desk.job.list_versions([desk.service]), "home", time.time())
    assert aside.before_restore
    desk.restore(aside)
    assert desk.content() == spoilt


def test_only_data_that_a_restore_has_replaced_can_be_deleted_by_its_id(desk):
    (desk.data / "file").write_text("one")
    assert not desk.job.back_up(desk.service).failure
    desk.job.back_up_before_restore(desk.service)
    regular, replaced = desk.job.list_versions([desk.service])
    with pytest.raises(BackupError, match="before a restore"):
        desk.job.delete_replaced_data(regular.id[:8])
    desk.job.delete_replaced_data(replaced.id[:8])
    assert [version.id for version in desk.job.list_versions([desk.service])] == [regular.id]


def test_a_service_goes_on_with_its_versions_on_another_node(desk):
    (desk.data / "file").write_text("one")
    assert not desk.job.back_up(desk.service).failure
    other = desk.job_at(desk.place / "repository", node="pi2")
    assert other.back_up(desk.service).changed_files == 0
    assert len(other.list_versions([desk.service])) == 2


def test_the_percentage_never_goes_back_while_restic_finds_more_files(desk, monkeypatch):
    (desk.data / "file").write_text("one")
    shown, restic = [], desk.job._dependencies.restic
    run = restic.run

    def finding_more(*words, **options):
        for share in (0.9, 0.2) if words[0] == "backup" else ():
            options["on_progress"]({"percent_done": share})
        return run(*words, **options)

    monkeypatch.setattr(restic, "run", finding_more)
    job = BackupJob(replace(desk.job._dependencies, emit=lambda _name, share: shown.append(share)), Backup("pi3"))
    assert not job.back_up(desk.service).failure
    assert (0.9 in shown, shown) == (True, sorted(shown))


def test_files_that_change_meanwhile_are_read_again_while_the_service_pauses(desk):
    (desk.data / "file").write_text("one")
    assert not desk.job.back_up(desk.service).failure
    assert desk.files.pauses == 0
    desk.files.take_snapshots = writing(desk.data / "file")
    result = desk.job.back_up(desk.service)
    assert (result.failure, result.note, desk.files.pauses) == ("", "", 1)
    newest = desk.job.list_versions([desk.service])[-1]
    (desk.place / "out").mkdir()
    desk.restoring.extract(newest, str(desk.place / "out"))
    assert (desk.place / f"out{desk.data}/file").read_text() == "two"


def writing(file):
    """Stands for a service that writes after its files were read."""

    @contextmanager
    def snapshots(_volumes):
        yield {}
        file.write_text("two")

    return snapshots


def test_old_versions_are_deleted(desk):
    for number in range(3):
        (desk.data / "file").write_text(str(number))
        assert not desk.job.back_up(desk.service).failure
    desk.job.delete_old_versions()
    assert len(desk.job.list_versions([desk.service])) == 3, "all of the last days stay"


def test_another_password_is_named(new_desk):
    assert not new_desk.job.back_up(new_desk.service).failure
    (new_desk.place / "other").write_text("other\n")
    result = new_desk.job_at(new_desk.place / "repository", password="other").back_up(new_desk.service)
    assert "was created with a different password" in result.failure
    assert new_desk.records["home"].failure == result.failure
    assert new_desk.records["home"].backed_up_s > 0, "the last good one is still known"


def test_without_a_backup_there_is_nothing_to_restore(new_desk):
    assert new_desk.job.list_versions([new_desk.service]) == ()
    with pytest.raises(BackupError, match="picluster backup home"):
        find_version((), "home", time.time())


def test_a_lock_of_a_process_that_is_gone_is_removed(desk):
    """A power cut during a backup leaves one, and old versions could not be deleted any more."""
    assert not desk.job.back_up(desk.service).failure
    repository, locks = str(desk.place / "repository"), desk.place / "repository/locks"
    command = ["restic", "-r", repository, "--password-file", str(desk.place / "password"), "backup", "--stdin"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as killed:
        until(lambda: any(len(lock.name) == COMPLETE for lock in locks.iterdir()), "it holds a lock")
        killed.kill()
    assert any(locks.iterdir())
    desk.job.delete_old_versions()
    assert not any(locks.iterdir())


def test_a_place_out_of_reach_is_noted_for_the_doctor(desk):
    def find():
        raise BackupError("pi3 is silent")

    desk.job._dependencies.restic._find_repository = find
    assert desk.job.back_up(desk.service).failure == "pi3 is silent"
    assert desk.records["home"].failure == "pi3 is silent"
