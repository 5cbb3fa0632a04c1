"""A migration that is rolled back names what the app wrote on the Pis."""

import os
from types import SimpleNamespace

import pytest

from picluster.apps.moves.commands import move_in
from picluster.apps.moves.folder_matching import FolderPair
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.model.containers import Volume
from picluster.errors import PiclusterError
from picluster.services.volume_data.remote.kept import swap_staged_data
from tests.apps.compose.test_apps import Desk
from tests.apps.moves import test_transfer
from tests.apps.moves.test_transfer import Node, replace_program

pytestmark = test_transfer.pytestmark
OLD_FILES = {"old/inbox/1.eml": "one", "old/index.db": "one", "old/app.log": "started"}


@pytest.fixture
def migration(tmp_path, monkeypatch):
    """The data has arrived in the volume."""
    replace_program(tmp_path, monkeypatch, "sync", ":")
    desk = Desk(tmp_path).write(OLD_FILES)
    (top := tmp_path / "volume").mkdir()
    volume = Volume("mail", str(top), ("pi1", "pi2"), 60)
    send = move_in.send

    def send_or_swap(shell, request):
        is_swap = getattr(request, "function", None) is swap_staged_data
        return (top / ".incoming/0").rename(top / "data") if is_swap else send(shell, request)

    monkeypatch.setattr(move_in, "send", send_or_swap)
    monkeypatch.setattr(move_in, "read_for_nodes", lambda _path: (None, ""))
    group = SimpleNamespace(
        host=DockerHost("old", ()),
        session=SimpleNamespace(path=desk.path),
        pis=SimpleNamespace(work_in_volume=lambda _volume, work: work(Node()) or "pi2", volumes=[volume]),
    )
    folders = move_in._IncomingFolders(group, {volume: [FolderPair("data", str(tmp_path / "old"))]}, {})
    folders.copy_while_running()
    folders.limit_to([volume]).copy_rest()
    return SimpleNamespace(desk=desk, top=top, group=group, folders=folders)


def name_files(folders, capsys):
    capsys.readouterr()
    folders.name_written_files()
    return " ".join("".join(capsys.readouterr()).split())


def test_new_and_changed_files_are_named_also_with_an_old_date(migration, capsys):
    migration.desk.write(
        {"volume/data/inbox/2.eml": "two", "volume/data/index.db": "one two", "volume/data/app.log": "more"}
    )
    os.utime(migration.top / "data/inbox/2.eml", (1, 1))
    said = name_files(migration.folders, capsys)
    assert "2 files were written to mail on the Pis" in said
    assert "data/index.db data/inbox/2.eml They stay in /var/lib/picluster-volumes/mail/live on pi2" in said


def test_nothing_is_said_of_logs_and_caches(migration, capsys):
    migration.desk.write({"volume/data/app.log": "stopped", "volume/data/cache/page": "x", "volume/data/app.pid": "7"})
    assert "!" not in name_files(migration.folders, capsys)


def test_files_outside_the_mounts_are_named_also_if_docker_has_sent_its_layer_as_an_archive(migration, capsys, monkeypatch):
    files = "volume/_layers/mail/current/files"

    def stage_archive(*_arguments):
        migration.desk.write({f"{files}/etc/mail.conf": "from Docker"})
        (migration.top / ".incoming/0").mkdir(parents=True, exist_ok=True)
        return []

    monkeypatch.setattr(move_in, "stage_archived_layers", stage_archive)
    monkeypatch.setattr(move_in, "label_layers", lambda *_arguments: None)
    layer = SimpleNamespace(pair=FolderPair(files.removeprefix("volume/"), ""))
    (migration.top / "data").rename(migration.top / ".replaced-1")
    folders = move_in._IncomingFolders(migration.group, {}, {migration.group.pis.volumes[0]: [layer]})
    folders.copy_while_running()
    folders.copy_rest()
    migration.desk.write({f"{files}/srv/queue/scan.pdf": "scan", f"{files}/run/mail/state.json": "{}"})
    said = name_files(folders, capsys)
    assert "1 file was written to mail" in said
    assert "files/srv/queue/scan.pdf" in said


def test_after_an_interruption_the_newest_files_are_named(migration, capsys):
    migration.desk.write({"volume/data/inbox/2.eml": "two"})
    migration.desk.write(
        {"volume/_layers/mail/current/files/run/state.json": "{}", "volume/_layers/mail/old-1/files/a": "a"}
    )
    assert "newest files are: data/inbox/2.eml" in name_files(move_in._IncomingFolders(migration.group, {}, {}), capsys)


def test_a_volume_that_cannot_be_listed_is_named_all_the_same(migration, capsys):
    def refuse(_volume, _work):
        raise PiclusterError("pi2 does not answer")

    migration.group.pis.work_in_volume = refuse
    assert "mail on the Pis stays there, but cannot be listed: pi2 does not answer" in name_files(migration.folders, capsys)
