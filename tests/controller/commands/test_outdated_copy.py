"""The verbs that send the inventory to the Pis without `up`, run from a copy that has missed a change."""

import shutil
from functools import partial
from types import SimpleNamespace

import pytest

from picluster.agent.clients.health import ClusterHealth
from picluster.cli.main import main
from picluster.controller.cluster import config_push
from picluster.controller.cluster.commands import final_plan
from picluster.controller.commands import membership_editor
from picluster.controller.commands.up_run import UpRun, UpSettings
from picluster.controller.plan.commands.local_copy import APPLIED, record_restored_folder
from picluster.core.system.files import create_file
from picluster.errors import PiclusterError
from picluster.failover.wire import Keyring
from picluster.inventory.files import read_inventory
from picluster.provision.commands.ssh_session import NodeConnector, QuietWatcher, open_session
from picluster.provision.remote.node import Node
from picluster.provision.secrets import make_secrets, open_secrets
from picluster.provision.ssh.keys import make_key_pair
from picluster.volumes.remote import holdings
from tests.controller.agents import TEXT, Agents, written
from tests.support.calls import answer_directly

pytestmark = pytest.mark.slow

HOME = written("pi1", "pi2", "pi3", "pi4", "pi5", head='[quorum]\nvoters = ["pi1", "pi2", "pi3"]')
SERVICE = '[services.extra]\nunit = "extra.service"\nrun = "everywhere"\n'
VERBS = ("node add pi6", "node add pi5", "node add pi5 --with-edits", "node replace pi5", "node remove pi5", "key rotate")
ALL_WELL = final_plan.Report((), 0.0, ClusterHealth({}, {}, 1, 1))


class Pis(Agents):
    """Agents whose records are in real files, which the real node program reads and writes."""

    def __init__(self, folder, key):
        super().__init__(HOME, key)
        self._folder = folder

    def open(self, node):
        shell = super().open(node)
        shell.talk = partial(self._talk, node.name, shell.talk)
        return shell

    def _talk(self, name, talk_to_agent, request, blobs=()):
        if not request.get("function", "").startswith((holdings.__name__, "picluster.controller.edits.")):
            return talk_to_agent(request, blobs)
        node = Node(str(self._folder / name), None)
        for folder in ("/run", "/etc/picluster"):
            node.locate(folder).mkdir(parents=True, exist_ok=True)
        node.locate(holdings.INVENTORY).write_bytes(self.machines[name].files[TEXT])
        return answer_directly(node, request)

    def list_files(self):
        return [dict(machine.files) for machine in self.machines.values()]


class Home:
    def __init__(self, folder, monkeypatch, capsys):
        self.desk, self.laptop = folder / "desk", folder / "laptop"
        self._monkeypatch, self._capsys = monkeypatch, capsys
        self.desk.mkdir()
        (self.desk / "home.toml").write_text(HOME)
        make_secrets(self.desk / "home.toml", [], Keyring.fresh, make_key_pair, create_file)
        self.pis = Pis(folder, open_secrets(self.desk / "home.toml").read_cluster_key())
        monkeypatch.setattr(NodeConnector, "open", lambda _self, node: self.pis.open(node))
        pusher = partial(config_push.ConfigPusher, pause=self.pis.pause)
        monkeypatch.setattr(membership_editor, "ConfigPusher", pusher)
        for module in (membership_editor, final_plan):
            monkeypatch.setattr(module, "apply_final_plan", lambda *_, **__: ALL_WELL)
        assert self.run(self.desk, "key rotate")[0] == 0
        self.update_laptop()

    def update_laptop(self):
        shutil.copytree(self.desk, self.laptop, dirs_exist_ok=True)

    def run(self, folder, verb):
        self._monkeypatch.chdir(folder)
        code = main([*verb.split(), "--yes"])
        return code, " ".join("".join(self._capsys.readouterr()).split())

    def change(self, verb, edit=""):
        (self.desk / "home.toml").write_text((self.desk / "home.toml").read_text() + edit)
        assert self.run(self.desk, verb)[0] == 0


@pytest.fixture
def home(tmp_path, monkeypatch, capsys):
    return Home(tmp_path, monkeypatch, capsys)


@pytest.mark.parametrize(
    ("change", "effect"),
    [
        ("node remove pi4", "bring back [nodes.pi4]"),
        ("node add pi7", "remove [nodes.pi7]"),
        ("key rotate", "change the cluster key"),
    ],
)
def test_no_verb_undoes_a_change_from_another_copy(home, change, effect):
    home.pis.fresh("pi7").reached = change == "node add pi7"
    home.pis.machines["pi7"].files[TEXT] = b""
    home.change(change)
    files = home.pis.list_files()
    for verb in VERBS:
        code, output = home.run(home.laptop, verb)
        assert (code, f"would {effect}. Bring this copy" in output) == (2, True), f"{verb}: {output}"
        assert (home.pis.list_files(), (home.laptop / "home.toml").read_text()) == (files, HOME)


@pytest.mark.parametrize("verb", VERBS)
def test_a_service_from_another_copy_stays(home, verb):
    home.change("node add pi4 --with-edits", SERVICE)
    takes_services_from_pis = "--with-edits" not in verb
    code, output = home.run(home.laptop, verb)
    assert (code, "would remove [services.extra]" in output) == ((0, False) if takes_services_from_pis else (2, True))
    assert home.pis.machines["pi1"].inventory.services
    output = home.run(home.laptop, "node add pi4 --with-edits")[1]
    assert "would remove [services.extra]" in output, "the copy is still outdated"


@pytest.mark.parametrize("has_record", [True, False])
def test_a_copy_that_was_brought_up_to_date_may_change_the_pis(home, has_record):
    home.change("node remove pi4")
    home.update_laptop()
    if not has_record:
        (home.laptop / "home.secrets" / APPLIED).unlink()
    for verb in ("key rotate", "node remove pi5", "node remove pi3"):
        code, output = home.run(home.laptop, verb)
        assert code == 0, output


@pytest.mark.parametrize(("is_current", "has_record"), [(False, True), (False, False), (True, True), (True, False)])
def test_recover_names_what_it_may_undo_and_still_has_a_plan(home, is_current, has_record):
    home.change("node remove pi4")
    home.change("key rotate")
    if is_current:
        home.update_laptop()
    if not has_record:
        (home.laptop / "home.secrets" / APPLIED).unlink()
    for name in ("pi2", "pi3", "pi4", "pi5"):
        home.pis.machines[name].stop()
        home.pis.machines[name].reached = False
    code, output = home.run(home.laptop, "recover --dry-run")
    assert (code, "pi1 will vote alone" in output, "The recovery may undo" in output) == (0, True, not is_current), output
    assert ("the cluster key" in output, "[nodes.pi4]" in output) == (not is_current, not is_current)


def test_edits_after_recover_on_a_new_computer_are_its_own(home, monkeypatch):
    (home.laptop / "home.secrets" / APPLIED).unlink()
    for name in ("pi2", "pi3"):
        home.pis.machines[name].stop()
        home.pis.machines[name].reached = False
    monkeypatch.setattr("picluster.controller.recovery.procedure._carry_out_decision", lambda *_: None)
    monkeypatch.setattr("picluster.controller.recovery.commands.node_actions.Recovery.print_result", lambda *_: 0)
    assert home.run(home.laptop, "recover")[0] == 0
    for name in ("pi2", "pi3"):
        home.pis.machines[name].start()
        home.pis.machines[name].reached = True
    (home.laptop / "home.toml").write_text(HOME.replace("[nodes.pi5]", ""))
    assert home.run(home.laptop, "key rotate")[0] == 0


def test_an_old_inventory_is_noticed_although_the_secrets_were_copied(home):
    home.change("node remove pi4")
    shutil.copytree(home.desk / "home.secrets", home.laptop / "home.secrets", dirs_exist_ok=True)
    assert home.run(home.laptop, "node add pi5")[0] == 2
    assert "pi4" not in home.pis.machines["pi1"].inventory.node_names


def test_jobs_with_stored_secrets_change_a_setting_one_after_another(home):
    for lease_ms in (500, 600, 700):
        job = shutil.copytree(home.laptop, home.laptop.with_name(f"job{lease_ms}"))
        (job / "home.toml").write_text(f"{HOME}\n[failover]\nlease_ms = {lease_ms}\n")
        code, output = home.run(job, "node add pi4 --with-edits")
        assert code == 0, output


@pytest.mark.parametrize("is_current", [True, False])
def test_a_restored_folder_may_be_edited_at_once_unless_its_backup_is_old(home, is_current):
    if not is_current:
        home.change("node remove pi4")
    (home.laptop / "home.secrets" / APPLIED).unlink()
    path = home.laptop / "home.toml"
    record_restored_folder(SimpleNamespace(path=path, secrets=open_secrets(path)))
    path.write_text(HOME.replace("[nodes.pi5]", ""))
    code, output = home.run(home.laptop, "key rotate")
    assert (code, "bring back [nodes.pi4]" in output) == ((0, False) if is_current else (2, True)), output


def test_up_makes_no_second_password_for_the_backups_of_the_pis(home):
    text = f'{HOME}\n[backup]\nto = "rest:https://nas.home/home"\n'
    home.pis.machines["pi2"].files[TEXT] = text.encode()
    (path := home.laptop / "home.toml").write_text(text)
    inventory = read_inventory(path)
    with (
        open_session(path, inventory, QuietWatcher(inventory.nodes)) as session,
        pytest.raises(PiclusterError, match="backup/password is missing"),
    ):
        UpRun(session, UpSettings(yes=True)).run()
    assert not (home.laptop / "home.secrets/backup/password").exists()
