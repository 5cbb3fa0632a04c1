"""A real repository is copied between two Pis that are directories, and restic judges the copy."""

import json
import os
import shutil
import subprocess
from itertools import count

import pytest

from picluster.backup.relocation import BackupMove, copy_backups, judge_backup_move, list_repositories
from picluster.errors import AccessError, BackupError
from picluster.provision.nodes.pool import NodePool
from tests.controller.shells import Heard, inventory_of
from tests.support.local_shell import LocalShell

pytestmark = pytest.mark.needs("restic")
INVENTORY = inventory_of("pi1", "pi2")
MOVE = BackupMove("pi1", "pi2")


def restic(repository, *words):
    command = ["restic", "--no-cache", "--json", f"--repo={repository}", *map(str, words)]
    return subprocess.run(command, env={**os.environ, "RESTIC_PASSWORD": "word"}, capture_output=True, check=True).stdout


def read_files(repository):
    return {file.relative_to(repository): file.read_bytes() for file in repository.rglob("*") if file.is_file()}


@pytest.fixture(scope="module")
def stages(tmp_path_factory):
    """One repository with a version, with a second one, and after the first has expired."""
    folder = tmp_path_factory.mktemp("restic")
    repository = folder / "repository"
    restic(repository, "init")
    for stage in ("one", "two"):
        (folder / "diary").write_bytes(os.urandom(300_000))
        restic(repository, "backup", folder / "diary")
        shutil.copytree(repository, folder / stage)
    restic(repository, "forget", "--keep-last=1", "--prune")
    repository.rename(folder / "pruned")
    return folder


class Pis:
    def __init__(self, directory, stages):
        self.old, self.new, self._stages = LocalShell(directory / "pi1"), LocalShell(directory / "pi2"), stages
        self.reach("one")

    def reach(self, stage):
        shutil.rmtree(self.old.repository, ignore_errors=True)
        shutil.copytree(self._stages / stage, self.old.repository)

    def pool(self):
        return NodePool(lambda node: self.old if node.name == "pi1" else self.new, Heard().prompts())

    def judge(self):
        with self.pool() as pool:
            return judge_backup_move("pi1", "pi2", list_repositories(pool, INVENTORY, ("pi1", "pi2")))

    def copy(self):
        with self.pool() as pool:
            copy_backups(pool, INVENTORY, MOVE)


@pytest.fixture
def pis(tmp_path, stages):
    return Pis(tmp_path, stages)


def test_the_copy_has_the_same_versions_but_no_locks_or_unfinished_uploads(pis):
    expected = read_files(pis.old.repository)
    (pis.old.repository / "locks" / ("a" * 64)).write_text("lock")
    (pis.old.repository / "data/00" / f"{'0' * 64}-restic-temp-1").write_text("half")
    assert pis.judge() == BackupMove("pi1", "pi2", sum(map(len, expected.values())))
    pis.copy()
    assert read_files(pis.new.repository) == expected
    assert pis.judge() == MOVE
    restic(pis.new.repository, "check", "--read-data")
    restic(pis.new.repository, "backup", pis.new.programs)
    pis.copy()
    assert len(json.loads(restic(pis.new.repository, "snapshots"))) == 2, "a repetition keeps what the target has gained"


def test_a_copy_that_is_cut_off_anywhere_has_no_version_without_its_data_and_resumes(pis):
    expected = read_files(pis.old.repository)
    for last in count():
        commands = count()

        def cut(_line, commands=commands, last=last):
            if next(commands) >= last:
                raise AccessError("the connection was cut")

        shutil.rmtree(pis.new.home, ignore_errors=True)
        pis.new.before_command = cut
        try:
            pis.copy()
            break
        except BackupError as error:
            failure = str(error)
        assert "still on pi1" in failure
        assert not [*pis.new.repository.glob("snapshots/*")] or read_files(pis.new.repository) == expected
        pis.new.before_command = lambda _line: None
        pis.copy()
        assert read_files(pis.new.repository) == expected
    assert last > 5
    assert read_files(pis.old.repository) == expected


def test_a_backup_and_a_prune_during_the_copy_leave_a_sound_repository(pis):
    def prune_before_the_index(line):
        if "sha256sum index/" in line:
            pis.old.before_command = lambda _line: None
            pis.reach("pruned")

    pis.old.before_command = prune_before_the_index
    pis.copy()
    assert read_files(pis.new.repository).items() >= read_files(pis.old.repository).items()
    restic(pis.new.repository, "check", "--read-data")


def test_a_file_that_arrives_changed_is_not_stored(pis):
    pis.new.change_input = lambda data: data[:150_000] + bytes(100) + data[150_100:] if len(data) > 200_000 else data
    with pytest.raises(BackupError, match="did NOT match"):
        pis.copy()
    assert {path.parts[0] for path in read_files(pis.new.repository)} == {"keys", "config"}


def test_a_damaged_repository_moves_as_it_is(pis):
    pack = next(pis.old.repository.glob("data/*/*"))
    pack.chmod(0o600)
    pack.write_bytes(b"rotten")
    pis.copy()
    assert read_files(pis.new.repository) == read_files(pis.old.repository)


def test_another_repository_is_never_mixed_with_the_copy(pis):
    (pis.new.repository / "keys").mkdir(parents=True)
    (pis.new.repository / "keys" / ("b" * 64)).write_text("another key")
    assert "another repository" in pis.judge().obstacle
    with pytest.raises(BackupError, match="another repository"):
        pis.copy()
    assert len(read_files(pis.new.repository)) == 1


def test_the_copy_leaves_the_room_of_the_apps(pis):
    pis.new.leave_free(3_000_000_000)
    assert "pi2 has room for 0" in pis.judge().obstacle


def test_a_silent_pi_is_an_obstacle_and_one_without_backups_is_none(pis):
    shutil.rmtree(pis.old.home)
    assert pis.judge() == BackupMove("pi1", "pi2", is_empty=True)
    pis.old.is_on = False
    assert pis.judge().obstacle == "pi1: no answer"
