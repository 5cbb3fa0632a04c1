"""What the controller learns of earlier data, from a real restic and from its own markers."""

import os
import subprocess
from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.controller.commands.generated_secrets import load_backup_secrets
from picluster.controller.edits.holdings import Holdings
from picluster.controller.plan.commands import backup_history
from picluster.controller.plan.commands.backup_history import StoredHistory, record_history
from picluster.errors import AccessError, BackupError, WrongPasswordError
from picluster.inventory import load
from picluster.provision.node_context import BackupMaterial
from picluster.provision.nodes.pool import NodePool
from picluster.provision.secrets import Secrets
from picluster.volumes.rules.data_marks import FolderNeed
from picluster.volumes.rules.record import Record
from tests.controller.edits.house import NAMES, App
from tests.controller.shells import Heard
from tests.support.calls import answer_with
from tests.support.restic_keys import make_repository
from tests.support.tables import cases

NAS = "rest:https://nas.home/home"
PASSWORD = "it's $ecret"


class LocalShell:
    """Runs lines here. restic is installed already."""

    def __init__(self, scratch):
        self.environment, self.commands = {**os.environ, "TMPDIR": str(scratch)}, []

    def talk(self, _request, _blobs=()):
        return answer_with(None)

    def feed(self, command, pieces, emit):
        self.commands.append(command)
        options = {"env": self.environment, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        done = subprocess.run(["sh", "-c", command], input=b"".join(pieces), check=False, **options)
        for line in done.stdout.decode().splitlines():
            emit(line)
        return done.returncode

    def run(self, command, emit, **_options):
        return self.feed(command, (), emit)

    def close(self):
        pass


def ask(tmp_path, place, environment="", off=()):
    (scratch := tmp_path / "scratch").mkdir(exist_ok=True)
    shell = LocalShell(scratch)

    def connect(node, *_):
        if node.name in off:
            raise AccessError("no answer")
        return shell

    inventory = load(App(more=f'[backup]\nto = "{place}"').text, "home.toml")
    material = BackupMaterial(f"{PASSWORD}\n".encode(), b"key", environment=environment.encode())
    try:
        with NodePool(connect, Heard().prompts()) as pool:
            return StoredHistory(SimpleNamespace(pool=pool), inventory, material).has_versions(place, NAMES[:2])
    finally:
        assert not list(scratch.iterdir()), "the key does not stay"
        assert "ecret" not in " ".join(shell.commands)


def back_up(repository, *options):
    environment = {**os.environ, "RESTIC_PASSWORD": PASSWORD}
    command = ["restic", "--no-cache", "--quiet", "-r", repository, "backup", *options, __file__]
    subprocess.run(command, env=environment, check=True)


@pytest.mark.slow
@pytest.mark.needs("restic")
def test_a_server_tells_whether_it_has_backups_of_this_cluster(tmp_path):
    repository = tmp_path / "repository"
    credentials = f"RESTIC_REPOSITORY={repository}\n"
    assert not ask(tmp_path, NAS, credentials)
    make_repository(repository, PASSWORD)
    back_up(repository, "--host=home")
    back_up(repository, "--host=neighbour", "--tag=picluster")
    assert not ask(tmp_path, NAS, credentials)
    back_up(repository, "--host=home", "--tag=picluster")
    assert ask(tmp_path, NAS, credentials, off=["pi1"])
    with pytest.raises(BackupError, match="no answer"):
        ask(tmp_path, NAS, credentials, off=NAMES)
    make_repository(tmp_path / "other", "another")
    with pytest.raises(WrongPasswordError):
        ask(tmp_path, NAS, f"RESTIC_REPOSITORY={tmp_path / 'other'}\n")


def test_a_disk_that_is_not_mounted_is_not_empty(tmp_path):
    with pytest.raises(BackupError, match="no disk is mounted"):
        ask(tmp_path, "/etc")


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "home.toml").write_text(App(more=f'[backup]\nto = "{NAS}"').text)
    (tmp_path / "home.secrets").mkdir(0o700)
    return tmp_path


def prepare(folder):
    path = folder / "home.toml"
    inventory = load(path.read_text(), str(path))
    material = load_backup_secrets(inventory, path, Secrets(folder / "home.secrets"))
    return StoredHistory(SimpleNamespace(path=path, pool=None), inventory, material)


@pytest.mark.parametrize("sign", ["", "had-data", "applied.json"])
def test_only_the_password_of_a_new_cluster_shows_a_first_setup(folder, sign):
    if sign:
        (folder / "home.secrets" / sign).touch()
    assert [prepare(folder).is_first_setup for _ in range(2)] == [not sign] * 2


def test_the_archive_for_a_recovery_does_not_claim_a_first_setup(folder):
    """A folder that is restored from it would not ask the backups before it starts an app empty."""
    archive = prepare(folder).material.cluster
    (folder / "home.secrets/backup/first-setup").unlink()
    assert prepare(folder).material.cluster == archive


RECORD = {"records": {"data": Record(3, 2, "pi1", ("pi1", "pi2"))}}
FOLDER = {"needs": {"/srv/dns": FolderNeed()}}


@cases(
    "nodes, held, had_data, is_first_setup",
    {
        "one Pi of three": (["pi1"], {}, False, True),
        "a service on every Pi has begun there": (["pi1"], FOLDER, False, True),
        "and on all": (NAMES, FOLDER, True, False),
        "the app has not started": (NAMES, {}, False, False),
        "it has, and a Pi has failed": (["pi1", "pi2"], RECORD, True, False),
    },
)
def test_the_markers_follow_the_nodes(folder, monkeypatch, nodes, held, had_data, is_first_setup):
    history = prepare(folder)
    outcome = SimpleNamespace(value=replace(Holdings(history.inventory), **held))
    monkeypatch.setattr(backup_history, "send_quietly", lambda _pool, asked, *_: {node.name: outcome for node in asked})
    record_history(history.session, history.inventory, nodes)
    assert ((folder / "home.secrets/had-data").exists(), prepare(folder).is_first_setup) == (had_data, is_first_setup)
