"""Taking access away, by the command line, on model Pis that the real planner has set up."""

import json
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from picluster.agent.install.agent import INVENTORY
from picluster.backup.install import PAPER_FILES
from picluster.backup.places import PASSWORD
from picluster.cli.main import main
from picluster.controller.cluster.commands import access_removal, node_remove
from picluster.controller.cluster.retirement import COPIES, plan_retirement, plan_secret_deletion
from picluster.controller.edits import guard
from picluster.controller.edits.holdings import Holdings
from picluster.controller.edits.outdated_copies import AppliedSettings, IfOutdated
from picluster.controller.edits.remote.notes import record_applied_settings
from picluster.controller.edits.verdict import _refuse_outdated_copy
from picluster.controller.plan.commands.local_copy import LocalFolder, record_restored_folder
from picluster.controller.plan.commands.node_material import prepare_material
from picluster.controller.recovery.commands import node_actions
from picluster.errors import AccessError
from picluster.inventory.files import read_for_nodes
from picluster.inventory.stored import read_installed
from picluster.provision.commands.ssh_session import NodeConnector
from picluster.provision.nodes.pool import Outcome
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.system import Run
from picluster.provision.secrets import open_secrets
from picluster.provision.software.unit_files import read_unit_files
from picluster.provision.versions import STAMPS, Version, stamp_name
from picluster.sites.acme.daemon.entry import STATE_DIRECTORY
from picluster.sites.acme.system.certificate_store import SERVED_FILE, TEMPORARY_FILE
from picluster.sites.haproxy import CERTIFICATES
from picluster.sites.system.wireguard_keys import generate_device_keys
from picluster.sites.vpn.devices import Device, add_device_section, read_wireguard_setting
from picluster.sites.vpn.service import CONFIGURATION, UNIT
from picluster.volumes.remote.holdings import report_holdings
from tests.controller.keys import table
from tests.controller.keys.home import Edition, Home, format_toml, make_cards, run_up

pytestmark = pytest.mark.slow

SETTINGS = table.parse(
    f'{table.BASE}{table.APP}{table.OUTSIDE_SITE}sites."nas.home".users = "family"\nsites.address = "web"'
)
USERS = f"anna:$6$salt${'a' * 86}\nbert:$6$salt${'b' * 86}\n"
REMOVALS = {
    "vpn remove phone": ("wireguard", CONFIGURATION, b"phone", b"tablet"),
    "services password anna@nas.home --remove": ("front-door", "/etc/haproxy/users/family.cfg", b"anna", b"bert"),
}
each_removal = pytest.mark.parametrize("command", REMOVALS)


class Cluster:
    def __init__(self, folder, monkeypatch, capsys):
        self._monkeypatch, self._capsys = monkeypatch, capsys
        self.desk, self.laptop = folder / "desk", folder / "laptop"
        self.desk.mkdir()
        self.path = self.desk / "home.toml"
        Home(self.desk, table.FILES, {"family.htpasswd": USERS})
        self.path.write_text(format_toml(SETTINGS).replace('["cluster"]', "[cluster]"))
        assert self.run("services add wireguard --set=address=192.168.1.71 --set=endpoint=home.example.org")[0] == 0
        self.add_device(self.desk, "phone", 1)
        self.add_device(self.desk, "tablet", 2)
        self.nodes = make_cards()
        for node in self.nodes.values():
            node.stock_units.add(UNIT)
        self.off = set()
        self.records = dict.fromkeys(self.nodes, AppliedSettings())
        monkeypatch.setattr(NodeConnector, "open", lambda *_: SimpleNamespace(close=lambda: None, run=lambda *_, **__: 0))
        for module in (access_removal, guard):
            monkeypatch.setattr(module, "send_quietly", self._send)
        monkeypatch.setattr(access_removal, "apply_steps", self._apply)
        assert self.up(self.desk) is None
        shutil.copytree(self.desk, self.laptop)

    @staticmethod
    def add_device(folder, name, number):
        file = folder / "home.secrets/wireguard.conf"
        keys = generate_device_keys(read_wireguard_setting(file.read_text(), "PrivateKey"))
        file.write_text(add_device_section(file.read_text(), Device(name, f"10.213.0.{number}"), keys))

    def _holdings(self, name):
        text = file.content.decode() if (file := self.nodes[name].files.get(INVENTORY)) else ""
        return Holdings(read_installed(text), text=text, applied=self.records[name])

    def _send(self, _pool, nodes, request, _silence_s):
        def answer(node):
            if node.name in self.off or node.name not in self.nodes or str(node.address) == "192.168.1.99":
                return Outcome(node.name, 0, failure=AccessError("no answer"))
            if getattr(request, "function", None) is record_applied_settings:
                self.records[node.name] = request.arguments["settings"]
                return Outcome(node.name, 0)
            is_holdings = getattr(request, "function", None) is report_holdings
            value = self._holdings(node.name) if is_holdings else self.nodes[node.name].answer(request.arguments["question"])
            return Outcome(node.name, 0, value)

        return {node.name: answer(node) for node in nodes}

    def _apply(self, _shell, name, labelled, *_):
        for step in (one.step for one in labelled):
            self.nodes[name].do(step)
            if isinstance(step, Run) and step.words[0] == "rm":
                del self.nodes[name].stamps[step.words[-1].removeprefix(f"{STAMPS}/")]

    def run(self, command, folder=None):
        self._monkeypatch.chdir(folder or self.desk)
        code = main([*command.split(), "--yes"])
        return code, "".join(self._capsys.readouterr())

    def up(self, folder, if_outdated=IfOutdated.STOP):
        """Returns the refusal, if there is one."""
        path = folder / "home.toml"
        inventory, text = read_for_nodes(path)
        session = SimpleNamespace(path=path, secrets=open_secrets(path))
        material = prepare_material(session, inventory, text, lambda _text: None, dry_run=False)
        local = LocalFolder(session.secrets, inventory, text, material, dict, if_outdated)
        seen = {name: self._holdings(name) for name in self.nodes}
        if refusal := _refuse_outdated_copy(SimpleNamespace(asked=inventory, seen=seen, copy=local.read())):
            return str(refusal)
        guard.record_settings(local, self.records, inventory.nodes, None, "me")
        run_up(Edition(path), self.nodes)
        return None

    def list_admitting(self, command):
        _, path, removed, _ = REMOVALS[command]
        return [name for name, node in self.nodes.items() if removed in node.files[path].content]

    def read_versions(self, command):
        stamp = stamp_name(REMOVALS[command][0])
        return {name: Version.from_stamp_text(node.stamps[stamp]) for name, node in self.nodes.items()}


@pytest.fixture
def cluster(tmp_path, monkeypatch, capsys):
    return Cluster(tmp_path, monkeypatch, capsys)


def break_env_file(cluster):
    file = cluster.desk / "notes/compose.yml"
    file.write_text(file.read_text().replace("    image:", "    env_file: absent.env\n    image:", 1))
    assert "absent.env" in file.read_text()


def edit_text(old, new):
    def edit(cluster):
        assert old in cluster.path.read_text()
        cluster.path.write_text(cluster.path.read_text().replace(old, new, 1))

    return edit


EDITS = {
    "a missing env_file": break_env_file,
    "a syntax error in the VPN": edit_text("[services.wireguard]", "[services.wireguard"),
    "nothing can be read": lambda cluster: cluster.path.write_text("<<<<<<< HEAD\n"),
    "a new node": edit_text("[services.wireguard]", '[nodes.pi4]\naddress = "192.168.1.44"\n[services.wireguard]'),
    "a wrong address": edit_text('"192.168.1.22"', '"192.168.1.99"'),
    "a device that waits": lambda cluster: cluster.add_device(cluster.desk, "guest", 3),
}


@pytest.mark.parametrize("edit", EDITS)
def test_a_removal_changes_only_the_list_whatever_the_folder_has(cluster, edit):
    EDITS[edit](cluster)
    for command, (_, path, _, other) in REMOVALS.items():
        before = {name: dict(node.files) for name, node in cluster.nodes.items()}
        code, said = cluster.run(command)
        assert (code, cluster.list_admitting(command)) == (0, []), said
        for name, node in cluster.nodes.items():
            assert [file for file in node.files if node.files[file] != before[name].get(file)] == [path]
            assert other in node.files[path].content
            assert b"guest" not in node.files[path].content
            assert not list(node.list_outdated_units())


@each_removal
def test_up_has_nothing_to_do_afterwards(cluster, command):
    assert cluster.run(command)[0] == 0
    assert [
        change for plan in Edition(cluster.path).survey(cluster.nodes)[0] for change in plan.changes if change.steps
    ] == []
    assert cluster.up(cluster.desk) is None


@each_removal
def test_a_pi_that_was_off_has_an_older_version_until_the_removal_is_repeated(cluster, command):
    cluster.off = {"pi3"}
    assert cluster.run(command)[0] == 1
    assert cluster.list_admitting(command) == ["pi3"]
    versions = cluster.read_versions(command)
    assert versions["pi3"].number < versions["pi1"].number
    assert versions["pi3"].digest != versions["pi1"].digest
    assert [one.is_removal for one in versions.values()] == [True, True, False]
    cluster.off = set()
    assert cluster.run(command)[0] == 0
    assert cluster.list_admitting(command) == []
    assert all(one.is_removal for one in cluster.read_versions(command).values())
    assert {(one.number, one.digest) for one in cluster.read_versions(command).values()} == {
        (versions["pi1"].number, versions["pi1"].digest)
    }


def test_a_second_removal_does_not_make_a_pi_look_current_that_missed_the_first(cluster):
    cluster.off = {"pi3"}
    cluster.run("vpn remove phone")
    cluster.off = set()
    assert cluster.run("vpn remove tablet")[0] == 0
    versions = cluster.read_versions("vpn remove phone")
    assert versions["pi3"].number < versions["pi1"].number


@each_removal
def test_a_stale_copy_brings_no_access_back(cluster, command):
    assert cluster.run(command)[0] == 0
    cluster.add_device(cluster.laptop, "guest", 3)
    for if_outdated in IfOutdated:
        assert command in cluster.up(cluster.laptop, if_outdated)
    assert cluster.run(command, cluster.laptop)[0] == 0
    assert cluster.up(cluster.laptop, IfOutdated.OVERWRITE) is None
    assert cluster.list_admitting(command) == []


@pytest.mark.parametrize("knows", ["a Pi", "the backups"])
def test_a_recovery_from_a_stale_copy_repeats_the_removals(cluster, monkeypatch, knows):
    for command in REMOVALS:
        assert cluster.run(command)[0] == 0
    cluster.add_device(cluster.laptop, "guest", 3)
    path = cluster.laptop / "home.toml"
    inventory = read_for_nodes(path)[0]
    session = SimpleNamespace(path=path, secrets=open_secrets(path), pool=None, inventory=inventory)
    if knows == "the backups":
        record_restored_folder(session, cluster.records["pi1"].revoked)
        cluster.records = dict.fromkeys(cluster.nodes, AppliedSettings())
    state = SimpleNamespace(inventory=inventory, nodes={"pi1": cluster._holdings("pi1")}, installed=None)
    monkeypatch.setattr(node_actions, "survey_cluster", lambda *_, **__: state)
    node_actions.Recovery(session, node_actions.RecoverySettings(dry_run=True)).survey()
    assert "vpn remove phone" in cluster.up(cluster.laptop, IfOutdated.CONTINUE)
    node_actions.Recovery(session, node_actions.RecoverySettings()).survey()
    assert cluster.up(cluster.laptop, IfOutdated.CONTINUE) is None
    for command, (_, file, _, other) in REMOVALS.items():
        assert cluster.list_admitting(command) == []
        assert other in cluster.nodes["pi1"].files[file].content
    assert len(cluster.records["pi2"].revoked) == len(REMOVALS)


def test_a_removal_from_a_stale_copy_brings_no_access_back(cluster):
    assert cluster.run("vpn remove phone")[0] == 0
    assert cluster.run("vpn remove tablet", cluster.laptop)[0] == 0
    assert cluster.list_admitting("vpn remove phone") == []
    assert "vpn remove phone" in cluster.up(cluster.laptop)
    assert "vpn remove tablet" in cluster.up(cluster.desk)


def test_a_device_can_be_added_again_and_the_last_user_can_go(cluster):
    for command in (*REMOVALS, "services password bert@nas.home --remove"):
        assert cluster.run(command)[0] == 0
    cluster.add_device(cluster.desk, "phone", 1)
    assert cluster.up(cluster.desk) is None
    assert cluster.list_admitting("vpn remove phone") == list(cluster.nodes)
    assert cluster.nodes["pi1"].files["/etc/haproxy/users/family.cfg"].content == b"userlist family\n"


def test_mistakes_and_silent_pis_are_told(cluster):
    for command, advice in (
        ("vpn remove fone", "phone"),
        ("services password ana@nas.home --remove", "anna"),
        ("services password anna@wiki.home --remove", "nas.home"),
    ):
        code, said = cluster.run(command)
        assert (code, advice in said) == (2, True), said
    cluster.off = set(cluster.nodes)
    code, said = cluster.run("vpn remove phone --json")
    assert (code, json.JSONDecoder().raw_decode(said)[0]) == (2, {"name": "phone", "removed": False})
    cluster.off = set()
    assert cluster.up(cluster.desk) is None
    assert cluster.list_admitting("vpn remove phone") == []


@pytest.mark.parametrize("has_password", [True, False])
def test_a_removed_pi_has_no_secret_and_its_backups_still_open(tmp_path, has_password):
    home = Home(tmp_path, table.FILES, table.SECRETS)
    edition = home.read(table.parse(table.EVERYTHING))
    nodes = home.set_up_fresh_cards(edition)
    password = (tmp_path / "home.secrets/backup/password").read_text() if has_password else "another password\n"
    written = {name: dict(node.files) for name, node in nodes.items()}
    secret_paths = {
        change.steps[-1].path if isinstance(change.steps[-1], Write) else ""
        for plan in edition.survey(make_cards())[0]
        for change in plan.changes
        if change.steps and change.steps[-1].secret
    } | {path for files in written.values() for path, file in files.items() if file.digest and not file.mode & 0o044}
    assert {"/etc/picluster/cluster.key", "/etc/picluster/volumes.pem", PASSWORD} <= secret_paths
    left = set()
    for node in nodes.values():
        node.apply(plan_retirement(node.answer, tuple(read_unit_files())))
        changes, keeps_password = plan_secret_deletion(node.answer, password)
        assert keeps_password == (PASSWORD in node.files and not has_password)
        node.apply(changes)
        left |= {path for path in secret_paths & node.files.keys() if not path.endswith("/authorized_keys")}
    assert left == {PAPER_FILES, *([] if has_password else [PASSWORD])}
    run_up(edition, nodes)
    assert all(written[name].keys() == node.files.keys() for name, node in nodes.items()), "it can be added again"


@pytest.mark.parametrize(("yes", "answer", "rotates"), [(False, True, True), (False, False, False), (True, True, False)])
def test_a_new_key_is_offered_for_a_pi_that_was_not_reached(monkeypatch, capsys, yes, answer, rotates):
    rotations = []
    monkeypatch.setattr(node_remove, "ask_yes_or_no", lambda _question: answer)
    monkeypatch.setattr(node_remove, "rotate_cluster_key", lambda path, **_: rotations.append(path) or True)
    assert node_remove.offer_key_rotation("home.toml", SimpleNamespace(node="pi3", yes=yes, wheels=None), may_ask=True)
    assert (bool(rotations), "picluster key rotate" in capsys.readouterr().err) == (rotates, not rotates)


def test_the_keys_of_public_certificates_are_deleted_too():
    served = (Path(CERTIFICATES, name) for name in (SERVED_FILE.format(domain="example.org"), TEMPORARY_FILE))
    for path in (*served, STATE_DIRECTORY / "example.org.json", STATE_DIRECTORY / "lego"):
        assert any(map(path.match, COPIES)), path
