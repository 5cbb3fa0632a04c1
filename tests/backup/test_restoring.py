"""What was backed up comes back: with little room, wrong clocks, locks of dead machines and files that vanish."""

import os
import shutil
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from picluster.backup.repository import Repository
from picluster.backup.system.restic import Restic
from picluster.backup.versions import find_version
from picluster.errors import BackupError, DoesNotFitError, NoRepositoryError
from tests.backup.test_job import COMPLETE, Desk
from tests.loops import small_file_system
from tests.patience import until
from tests.support.restic_keys import make_repository

pytestmark = [pytest.mark.scenario, pytest.mark.needs("restic")]
MB = 1_000_000


@pytest.fixture
def desk(tmp_path):
    make_repository(tmp_path / "repository", "word")
    return Desk(tmp_path)


@pytest.fixture
def small(desk):
    desk.data.rmdir()
    with small_file_system(desk.data, 10 * MB):
        yield desk


def backed_up(desk):
    assert desk.job.back_up(desk.service).failure == ""
    return desk.job.list_versions([desk.service])[-1]


@pytest.mark.needs("root")
def test_a_sparse_file_in_a_volume_that_is_mostly_full_comes_back(small):
    films, image = os.urandom(7 * MB), small.data / "disk [1].img"
    (small.data / "films").write_bytes(films)
    with image.open("wb") as file:
        file.seek(30 * MB)
        file.write(b"end")
    image.chmod(0o640)
    version = backed_up(small)
    (small.data / "films").write_bytes(os.urandom(7 * MB))
    image.unlink()
    assert not small.restore(version).beside
    assert sorted(path.name for path in small.data.iterdir()) == [image.name, "films"]
    assert (small.data / "films").read_bytes() == films
    assert (image.read_bytes() == bytes(30 * MB) + b"end", image.stat().st_mode & 0o777) == (True, 0o640)
    (small.data / "films").unlink()
    subprocess.run(["mount", "-o", "remount,size=4M", small.data], check=True)
    with pytest.raises(DoesNotFitError, match="needs 7 MB"):
        small.restoring.plan_restore(small.service, version)


def wrapped(desk, monkeypatch, line):
    """restic, after a line of shell."""
    program = desk.place / "bin/restic"
    program.parent.mkdir()
    program.write_text(f'#!/bin/sh\n{line}\nexec {shutil.which("restic")} "$@"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{program.parent}:{os.environ['PATH']}")
    desk.job = desk.job_at(desk.place / "repository")


def test_a_version_with_a_wrong_date_keeps_its_place(desk, monkeypatch):
    date = desk.place / "date"
    wrapped(desk, monkeypatch, f'case " $* " in *" backup "*) set -- "$@" --time "$(cat {date})";; esac')
    ago = [time.strftime("%F %T", time.localtime(time.time() - days * 86_400)) for days in (4, 3, -3_000, 1, 9_000)]
    for text in ago:
        date.write_text(text)
        assert not desk.job.back_up(desk.service).failure
    desk.job._backup = type(desk.job._backup)("pi3", days=2, weeks=0, months=0)
    desk.job.delete_old_versions()
    versions = desk.job.list_versions([desk.service])
    assert [(one.number, one.wrong_date) for one in versions] == [(2, False), (3, True), (4, False), (5, True)]
    assert find_version(versions, "home").number == 5


@pytest.mark.needs("root", "unshare")
def test_the_lock_of_a_dead_machine_is_removed(desk):
    backed_up(desk)
    repository, locks, told = str(desk.place / "repository"), desk.place / "repository/locks", []
    command = ["restic", "-r", repository, "--password-file", str(desk.place / "password"), "backup", "--stdin"]
    elsewhere = ["unshare", "--uts", "sh", "-c", 'hostname pi9 && exec "$@"', "sh", *command]
    with subprocess.Popen(elsewhere, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as killed:
        until(lambda: any(len(lock.name) == COMPLETE for lock in locks.iterdir()), "it holds a lock", 60)
        killed.kill()
    restic = desk.job._dependencies.restic
    restic._emit, restic._is_dead = told.append, lambda _host: False
    assert (restic._remove_stale_locks(), any(locks.iterdir())) == ("pi9", True)
    new = locks / ("f" * COMPLETE)
    restic._is_dead = lambda _host: new.write_bytes(b"a lock that comes while pi9 is asked") > 0
    assert (restic._remove_stale_locks(), new.exists()) == ("pi9", True)
    new.unlink()
    restic._is_dead = "pi9".__eq__
    desk.job.delete_old_versions()
    assert (told, any(locks.iterdir())) == (["removing the lock held by pi9, which is off"], False)


def test_files_that_vanish_lead_to_the_pause(desk):
    (desk.data / "a").write_bytes(os.urandom(20 * MB))
    over = threading.Event()

    def churn():
        while not over.is_set() and not desk.files.pauses:
            for action in ("touch", "unlink"):
                for number in range(500):
                    getattr(desk.data / f"z{number}", action)()

    writer = threading.Thread(target=churn)
    writer.start()
    try:
        result = desk.job.back_up(desk.service)
    finally:
        over.set()
        writer.join()
    assert (result.failure, desk.files.pauses) == ("", 1)
    assert result.bytes == 20 * MB


def test_a_volume_that_is_not_there_is_no_backup(desk):
    desk.data.rmdir()
    assert "does not exist" in desk.job.back_up(desk.service).failure


def test_a_server_that_refuses_or_is_off_is_no_empty_repository(desk):
    class Refusing(BaseHTTPRequestHandler):
        def do_HEAD(self):
            self.send_error(401)

    def error():
        place = {"RESTIC_REPOSITORY": f"rest:http://127.0.0.1:{server.server_port}/"}
        restic = Restic(lambda: Repository("nas", place), str(desk.place / "password"), str(desk.place / "c"), answer_s=0)
        with pytest.raises(BackupError) as raised:
            restic.run("snapshots")
        assert not isinstance(raised.value, NoRepositoryError)
        return str(raised.value)

    with HTTPServer(("127.0.0.1", 0), Refusing) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        assert "nas rejected the login" in error()
        server.shutdown()
    assert "nas is not responding" in error()
