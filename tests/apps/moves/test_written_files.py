"""A migration that is rolled back names what the app wrote on the Pis."""

import os
from types import SimpleNamespace

import pytest

from picluster.apps.moves.commands import move_in
from picluster.apps.moves.folder_matching import FolderPair
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.model.containers import Volume
from picluster.errors import PiclusterError
from picluster.services.volume_data.incoming_data import SwapIn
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
        return (top / ".incoming/0").rename(top / "data") if isinstance(request, SwapIn) else send(shell, request)

    monkeypatch.setattr(move_in, "send", send_or_swap)
    monkeypatch.setattr(move_in, "read_for_nodes", lambda _path: (None, ""))
    group = SimpleNamespace(
        host=DockerHost("old", ()),
        session=SimpleNamespace(path=None),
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


def test_after_an_interruption_the_newest_files_are_named(migration, capsys):
    migration.desk.write({"volume/data/inbox/2.eml": "two"})
    assert "newest files are: data/inbox/2.eml" in name_files(move_in._IncomingFolders(migration.group, {}, {}), capsys)


def test_a_volume_that_cannot_be_listed_is_named_all_the_same(migration, capsys):
    def refuse(_volume, _work):
        raise PiclusterError("pi2 does not answer")

    migration.group.pis.work_in_volume = refuse
    assert "mail on the Pis stays there, but cannot be listed: pi2 does not answer" in name_files(migration.folders, capsys)
