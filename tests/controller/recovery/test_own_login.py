"""`recover --login`, on model Pis that the real planner has set up: what `up` would change from the rebuilt folder."""

import hashlib
import io
import json
import shutil
import tarfile
from types import SimpleNamespace

import pytest

from picluster.agent.install.agent import INVENTORY
from picluster.backup.install import PAPER_FILES
from picluster.backup.places import AUTHORIZED_KEYS, CLUSTER_FILES
from picluster.cli.main import main
from picluster.controller.edits import guard
from picluster.controller.edits.holdings import Holdings
from picluster.controller.edits.outdated_copies import AppliedSettings, IfOutdated
from picluster.controller.edits.remote.notes import record_applied_settings
from picluster.controller.edits.verdict import _refuse_outdated_copy
from picluster.controller.plan.commands.local_copy import LocalFolder
from picluster.controller.plan.commands.node_material import prepare_material
from picluster.controller.plan.commands.up_output import UpOutput
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.report import Report
from picluster.controller.recovery import rebuilt_folder
from picluster.controller.recovery.commands import own_login
from picluster.controller.recovery.system.controller_files import unpack_seed_archive
from picluster.errors import AccessError, BackupError
from picluster.inventory import load
from picluster.inventory.commands.region_warnings import list_region_mistakes
from picluster.inventory.files import read_for_nodes
from picluster.inventory.stored import read_installed
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.facts import Facts
from picluster.provision.nodes.pool import Outcome
from picluster.provision.plan import Plan
from picluster.provision.secrets import open_secrets
from picluster.provision.versions import PartKind, Version, VersionPart, stamp_name
from picluster.services.containers.install import image_marker_path
from picluster.services.containers.private_values import values_path
from picluster.services.install.logs import ALLOWANCES
from picluster.services.updates.node_paths import release_path
from picluster.services.updates.versions import compute_part_digest
from picluster.volumes.remote.holdings import report_holdings
from tests.controller.keys import table
from tests.controller.keys.home import Edition, Home, apply_parts, format_toml, make_cards, run_up
from tests.provision.example_nodes import a_file

pytestmark = pytest.mark.slow

SHOP = {
    "shop/compose.yml": """services:
  web:
    image: example.org/shop:1
    command: [serve, "${TOKEN}"]
    environment: {PLAIN: one, FROM_FILE: "${TOKEN}"}
    labels: {token: "${TOKEN}"}
    healthcheck: {test: [CMD, check, "${TOKEN}"]}
    ports: ["8085:80"]
    volumes: ["./data:/data", "./conf:/conf:ro", "./start:/start:ro", "../../beside:/beside:ro"]
""",
    "shop/.env": "TOKEN=marked-secret\n",
    "shop/conf/deep/settings": "one\n",
    "shop/start": "#!/bin/sh\n",
    "../beside/beside.conf": "beside\n",
}
SHOP_SECTION = 'apps.shop = { compose = "shop", address = "192.168.1.210" }\n'
SMALL = f'{table.BASE}{table.APP}backup.to = "pi3"\n'
LOGIN = ["recover", "--login", "pi@192.168.1.21", "--yes"]


class Cluster:
    def __init__(self, folder, monkeypatch, settings):
        self.lost, self.new = folder / "lost", folder / "new"
        self.lost.mkdir()
        self.new.mkdir()
        Home(self.lost, table.FILES | SHOP, table.SECRETS)
        (self.lost / "shop/start").chmod(0o755)
        (self.lost / "shop/conf/link").symlink_to("deep/settings")
        (self.lost / "shop/conf/empty").mkdir()
        (self.lost / "home.toml").write_text(format_toml(table.parse(settings)))
        self.nodes = make_cards()
        self.records = dict.fromkeys(self.nodes, AppliedSettings())
        self.off = set()
        for module in (own_login, guard):
            monkeypatch.setattr(module, "send_quietly", self._send)
        monkeypatch.setattr(own_login, "_log_in_to_first_node", lambda *_: (self._holdings("pi1").inventory, ""))
        monkeypatch.setattr(own_login, "apply_final_plan", self._apply_final_plan)
        monkeypatch.setattr(own_login, "open_container_images", lambda *_: SimpleNamespace(fetch_latest_digest=str))
        monkeypatch.chdir(self.new)
        assert self.check(self.lost) is None
        run_up(Edition(self.lost / "home.toml"), self.nodes)

    def _holdings(self, name):
        files = self.nodes[name].files
        text = files[INVENTORY].content.decode() if INVENTORY in files else ""
        inventory = read_installed(text)
        paths = {service.name: values_path(service.name) for service in inventory.services} if inventory else {}
        values = {service: (0.0, files[path].content.decode()) for service, path in paths.items() if path in files}
        return Holdings(inventory, text=text, applied=self.records[name], values=values)

    def _send(self, _pool, nodes, request, _silence_s):
        def answer(name):
            if name in self.off:
                return Outcome(name, 0, failure=AccessError("no answer"))
            if getattr(request, "function", None) is record_applied_settings:
                self.records[name] = request.arguments["settings"]
                return Outcome(name, 0)
            is_holdings = getattr(request, "function", None) is report_holdings
            return Outcome(
                name, 0, self._holdings(name) if is_holdings else self.nodes[name].answer(request.arguments["question"])
            )

        return {node.name: answer(node.name) for node in nodes}

    def _apply_final_plan(self, session, settings, **_options):
        assert self.check(session.path.parent) is None
        apply_parts(Edition(session.path, settings.installed), self.nodes, settings.only)
        return Report((), 0.0)

    def check(self, folder):
        """Returns how `up` refuses this folder as outdated, or else records its settings."""
        path = folder / "home.toml"
        inventory, text = read_for_nodes(path)
        session = SimpleNamespace(path=path, secrets=open_secrets(path))
        material = prepare_material(session, inventory, text, lambda _text: None, dry_run=False)
        local = LocalFolder(session.secrets, inventory, text, material, dict, IfOutdated.STOP)
        seen = {name: self._holdings(name) for name in self.nodes}
        if refusal := _refuse_outdated_copy(SimpleNamespace(asked=inventory, seen=seen, copy=local.read())):
            return str(refusal)
        guard.record_settings(local, self.records, inventory.nodes, None, "me")
        return None

    def list_changes(self):
        plans = Edition(self.new / "home.toml").survey(self.nodes)[0]
        return {change.what for plan in plans for change in plan.changes if change.steps}

    def read_files(self):
        return {(name, path): file.content for name, node in self.nodes.items() for path, file in node.files.items()}


def list_files(folder):
    return {str(file.relative_to(folder)): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


def test_the_pis_keep_all_but_their_keys_and_up_has_nothing_to_do(tmp_path, monkeypatch):
    cluster = Cluster(tmp_path, monkeypatch, SMALL + SHOP_SECTION)
    before = cluster.read_files()
    assert main(LOGIN) == 0
    changed = {path for (name, path), content in cluster.read_files().items() if content != before.get((name, path))}
    assert {path for path in changed if not path.endswith("/.ssh/authorized_keys")} == {
        INVENTORY,
        CLUSTER_FILES,
        PAPER_FILES,
    }
    assert AUTHORIZED_KEYS in changed, "the new sheet opens the login of the backups"
    assert cluster.list_changes() == {f"{ALLOWANCES}/notes-web"}, "only [apps] can limit a log"
    assert not [key for key, file in cluster.read_files().items() if key[1] == INVENTORY and b"marked-secret" in file]
    assert [file.read_text() for file in (cluster.new / "outside").rglob("beside.conf")] == ["beside\n"]
    assert list_region_mistakes(cluster.new / "home.toml") == []
    for file in (file for file in cluster.new.rglob("*") if file.is_file() and b"marked-secret" in file.read_bytes()):
        assert not file.stat().st_mode & 0o077, file


def test_every_secret_that_the_pis_have_comes_back(tmp_path, monkeypatch, capsys):
    cluster = Cluster(tmp_path, monkeypatch, table.EVERYTHING)
    assert main(LOGIN) == 0
    lost, new = (list_files(folder / "home.secrets") for folder in (cluster.lost, cluster.new))
    never_on_pis = (
        "controller",
        "hosts/",
        "authority/",
        "applied.json",
        "backup/first",
        "two",
        "power/two",
        "friends.htpasswd",
        "wifi",
    )
    differing = {name for name in lost if lost[name] != new.get(name) and not name.startswith(never_on_pis)}
    assert {name for name in differing if not name.startswith("root-certificates/")} == {"backup/password", "notify.json"}
    assert new["backup/password"].split()[0] == lost["backup/password"].split()[0]
    assert json.loads(new["notify.json"])["receivers"] == json.loads(lost["notify.json"])["receivers"]
    assert "scheduled commands notes.tidy" in capsys.readouterr().err
    assert json.loads(new["timers/notes.tidy.json"])["command"] == ["tidy"]


def test_an_owner_who_has_the_inventory_gets_only_the_secrets(tmp_path, monkeypatch):
    cluster = Cluster(tmp_path, monkeypatch, f"{SMALL}{table.TIMER}")
    shutil.copytree(cluster.lost, cluster.new, ignore=lambda *_: ["home.secrets"], dirs_exist_ok=True, symlinks=True)
    before = list_files(cluster.new)
    assert main(LOGIN) == 0
    assert before.items() <= list_files(cluster.new).items()
    assert cluster.list_changes() == set()


def test_a_dry_run_writes_nothing_and_a_second_run_changes_nothing(tmp_path, monkeypatch):
    cluster = Cluster(tmp_path, monkeypatch, SMALL)
    assert (main([*LOGIN, "--dry-run"]), list_files(cluster.new)) == (0, {})
    cluster.off = {"pi2"}
    assert main(LOGIN) == 0
    cluster.off = set()
    before = cluster.read_files()
    assert main(LOGIN) == 0
    assert cluster.read_files() == before


def test_other_files_and_other_keys_are_left_alone(tmp_path, monkeypatch, capsys):
    cluster = Cluster(tmp_path, monkeypatch, SMALL)
    (cluster.new / "letter").write_text("mine")
    assert (main(LOGIN), list_files(cluster.new)) == (2, {"letter": b"mine"})
    (cluster.new / "home.secrets").mkdir()
    (cluster.new / "home.secrets/cluster.key").write_text("another")
    assert main(LOGIN) == 2
    assert "is not the one that the Pis have" in capsys.readouterr().err
    assert not (cluster.new / "home.toml").exists()


def test_no_password_is_made_up_while_the_pis_that_have_one_are_off(tmp_path, monkeypatch):
    cluster = Cluster(tmp_path, monkeypatch, SMALL)
    cluster.off = {"pi1", "pi2"}
    monkeypatch.setattr(own_login, "apply_final_plan", lambda *_, **__: None)
    assert main(LOGIN) == 1
    assert not (cluster.new / "home.secrets/backup/password").exists()


def test_the_up_that_creates_the_password_ends_with_how_to_save_it(tmp_path, monkeypatch, capsys):
    cluster = Cluster(tmp_path, monkeypatch, SMALL)
    assert main(LOGIN) == 0
    for path in (cluster.lost / "home.toml", cluster.new / "home.toml"):
        output = UpOutput(SimpleNamespace(path=path, watcher=QuietWatcher(())), UpSettings(), "up")
        for is_first in (True, False):
            capsys.readouterr()
            output.print_result(read_for_nodes(path)[0], Plan(()), Report((), 0.0))
            assert ("picluster backup --sheet" in "".join(capsys.readouterr().out.splitlines()[-1:])) is is_first


MANIFEST = f"sha256:{hashlib.sha256(b'manifest').hexdigest()}"


@pytest.mark.parametrize(
    ("installed", "noted", "today", "pinned"),
    [("old", "old", "new", "old"), ("old", "", "old", "old"), ("old", "", "new", MANIFEST), (MANIFEST, "", "new", MANIFEST)],
)
def test_an_image_keeps_the_version_that_runs(installed, noted, today, pinned):
    [service] = load(format_toml(table.parse(table.BASE + table.CONTAINER)), "home.toml").services
    version = Version(
        1, "digest", services=("box",), parts=(VersionPart("box", compute_part_digest(installed), PartKind.IMAGE),)
    )
    files = {image_marker_path("box"): a_file("manifest"), release_path(service.unit): a_file(noted)}
    facts = Facts(files=files, stamps={stamp_name("box"): version.to_stamp_text()})
    assert dict(rebuilt_folder._find_pin(service, [Facts(), facts], lambda _image: today)) == {"example.org/box:1": pinned}


def test_a_mounted_folder_is_not_unpacked_through_a_link(tmp_path):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        link = tarfile.TarInfo("seed/link")
        link.type, link.linkname = tarfile.SYMTYPE, str(tmp_path)
        archive.addfile(link)
        archive.addfile(tarfile.TarInfo("seed/link/file"), io.BytesIO())
    with pytest.raises(BackupError):
        unpack_seed_archive(tmp_path / "desk", tmp_path / "desk/conf", buffer.getvalue())
    assert not (tmp_path / "file").exists()
