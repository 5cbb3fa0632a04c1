"""What the backup commands print on the controller beside their results."""

from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from picluster.backup.commands import backup, over_ssh
from picluster.backup.commands.over_ssh import NodeOutputPrinter
from picluster.backup.system.data_stamps import DataStamps
from picluster.backup.versions import Version, VolumeContent
from picluster.errors import BackupError
from picluster.inventory import load
from picluster.provision import versions
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.remote.node import Node
from tests.controller.shells import Answering

INVENTORY = '[cluster]\nname = "home"\n[nodes.pi1]\n[addresses.web]\naddress = "192.0.2.50"\n'


@pytest.mark.parametrize("nightly", [False, True])
def test_nightly_without_here_gets_a_warning(tmp_path, capsys, nightly):
    path = tmp_path / "home.toml"
    path.write_text(INVENTORY)
    with pytest.raises(BackupError, match=r"turned off.*in the section \[backup\]"):
        backup.run(backup.BackupOptions(inventory=path, nightly=nightly))
    assert ("--nightly is ignored" in capsys.readouterr().err) is nightly


@pytest.mark.parametrize(
    ("lines", "shown_count"),
    [(["downloading", "picluster restore: there is no room"], 1), (["picluster restore: restic failed:", "a", "b"], 3)],
)
def test_a_refusal_in_the_last_line_is_left_to_the_error(capsys, lines, shown_count):
    printer = NodeOutputPrinter(load(INVENTORY, "home.toml").nodes)
    for line in lines:
        printer.handle_progress(Progress("pi1", ProgressKind.OUTPUT, line))
    assert capsys.readouterr().err.splitlines() == [f"pi1: {line}" for line in lines[:shown_count]]


@pytest.mark.parametrize(
    ("line", "shown"), [("picluster backup: the repository is missing", ["! the repository is missing"]), ("Killed", [])]
)
def test_a_listing_after_a_new_card_warns_once_for_all_nodes(tmp_path, capsys, monkeypatch, line, shown):
    notes = '[services.notes]\nunit = "notes.service"\naddress = "web"\nvolumes = ["notes"]\n'
    notes += '[volumes.notes]\npath = "/srv/notes"\nnodes = ["pi1", "pi2", "pi3"]\nkeep = "10 s"\n'
    others = '[nodes.pi2]\n[nodes.pi3]\n[backup]\nto = "pi3"\n'
    inventory = load(INVENTORY + notes + others, "home.toml")
    shell = Answering(program=lambda _command, _root: (2, [line]))

    @contextmanager
    def open_session(_path, _inventory, watcher):
        with NodePool(lambda _node: shell, Prompts(watcher)) as pool:
            yield SimpleNamespace(pool=pool, inventory=inventory)

    monkeypatch.setattr(over_ssh, "open_session", open_session)
    over_ssh.relist_backups(tmp_path, inventory, inventory.node_names)
    assert len(shell.commands) == 3
    assert capsys.readouterr().err.splitlines() == shown


def test_a_backup_of_a_later_version_is_refused_with_the_command_that_restores_it(tmp_path):
    [service] = load(f'{INVENTORY}[services.notes]\nunit = "notes.service"\naddress = "web"\n', "home.toml").services
    node = Node(str(tmp_path))
    installed = versions.Version(1, "digest", parts=(versions.VersionPart("notes", "first", versions.PartKind.IMAGE),))
    node.state_path("stamps").mkdir(parents=True)
    (node.state_path("stamps") / versions.stamp_name("notes")).write_text(installed.to_stamp_text())
    content = VolumeContent("/srv/notes", images=("second",), earlier_images=("first",))
    version = Version("a" * 64, "notes", 0.0, (content.path,), contents=(content,))
    stamps = DataStamps(node, lambda _volume: "")
    with pytest.raises(BackupError, match=r"written by a newer version .* restore notes --id a{8} --any-version$"):
        stamps.check_restore(service, version)
    stamps.check_restore(service, version, is_agreed=True)
