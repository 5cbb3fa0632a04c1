"""The first data of a cluster gets a backup: from `services add`, or after one question of `up`."""

import json
import os
import sys
import tomllib

import pytest

from picluster.apps.commands.first_backup import GIGABYTE, choose_backup_node
from picluster.cli.main import main
from picluster.controller.plan.commands.offers import offer_backup
from picluster.inventory import load
from picluster.inventory.files import read_for_nodes
from picluster.inventory.loader import list_inventory_warnings
from tests.machines.support.terminal import typed

HOME = '[cluster]\nname = "home"\n[network]\nsubnet = "192.168.1.0/24"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n'
WEB = '[addresses.web]\naddress = "192.168.1.200"\n'
DIARY = f'{WEB}[services.diary]\nunit = "diary.service"\naddress = "web"\nvolumes = ["diary"]\n[volumes.diary]\n'
COPIED = 'nodes = ["pi1", "pi2"]\nkeep = "60 s"\n'
COMPOSE = 'services:\n  web:\n    image: vaultwarden/server:1.34.1\n    volumes: ["./data:/data"]\n    ports: ["8000:80"]\n'
ADDRESS = "--set=address=192.168.1.60"
WAYS = {
    "a Compose file": ("add", "stacks/vault", ADDRESS),
    "a folder of stacks": ("add", "./stacks", ADDRESS),
    "a recipe": ("add", "mosquitto", ADDRESS),
    "an import": ("import", "stacks/vault", ADDRESS, "--set=name=vault"),
}


@pytest.fixture
def inventory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "stacks/vault").mkdir(parents=True)
    (tmp_path / "stacks/vault/compose.yml").write_text(COMPOSE)
    (tmp_path / "home.toml").write_text(HOME + WEB)
    return tmp_path / "home.toml"


def add(*words):
    assert main(["services", *words, "--yes"]) == 0


@pytest.mark.parametrize("way", WAYS)
def test_the_first_data_is_backed_up_to_a_pi_without_it(inventory, capsys, way):
    add(*WAYS[way], "--dry-run")
    assert inventory.read_text() == HOME + WEB
    announced = [line for line in "".join(capsys.readouterr()).splitlines() if "backed up" in line]
    add(*WAYS[way])
    [line] = [line for line in capsys.readouterr().out.splitlines() if "backed up" in line]
    after = read_for_nodes(inventory)[0]
    assert announced == [line]
    assert after.backup.node in line
    assert after.backup.node not in {node for one in after.services for volume in one.volumes for node in volume.nodes}


@pytest.mark.parametrize("way", WAYS)
def test_json_stays_json(inventory, capsys, way):
    add(*WAYS[way], "--json")
    assert json.loads(capsys.readouterr().out)
    assert read_for_nodes(inventory)[0].backup


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("to", ["", "/mnt/usb"])
def test_the_owners_choice_stays(inventory, capsys, way, to):
    inventory.write_text(f'backup.to = "{to}"\n{HOME}{WEB}')
    add(*WAYS[way])
    assert tomllib.loads(inventory.read_text())["backup"] == {"to": to}
    assert "backed up" not in "".join(capsys.readouterr())


def test_a_service_without_data_brings_no_backup(inventory):
    add("add", "hello")
    assert "backup" not in tomllib.loads(inventory.read_text())


def test_a_line_that_is_appended_still_belongs_to_the_app(inventory):
    add(*WAYS["a Compose file"])
    assert tomllib.loads(inventory.read_text() + "priority = 7\n")["apps"]["vault"]["priority"] == 7


@pytest.mark.parametrize(
    ("text", "free_gb", "node"),
    [
        (HOME + DIARY + COPIED, {}, "pi3"),
        (HOME + DIARY + 'nodes = ["pi3", "pi1"]\nkeep = "60 s"', {"pi1": 90, "pi2": 9, "pi3": 90}, "pi2"),
        (HOME + DIARY + COPIED, {"pi1": 20, "pi2": 20, "pi3": 1}, "pi2"),
        (HOME + DIARY + COPIED, {"pi1": 20, "pi2": 20}, "pi3"),
        (HOME + DIARY + 'nodes = ["pi3"]', {"pi1": 2, "pi2": 1, "pi3": 400}, "pi1"),
        (HOME + 'role = "witness"\n' + DIARY + COPIED, {}, "pi2"),
    ],
    ids=["spare", "spare before larger", "full", "not set up yet", "never beside the only copy", "witness"],
)
def test_the_choice_of_the_pi(text, free_gb, node):
    free = {name: size * GIGABYTE for name, size in free_gb.items()}
    assert choose_backup_node(load(text, "home.toml"), free) == node


OFFER = """
from pathlib import Path
from picluster.controller.plan.commands.offers import offer_backup
from picluster.inventory.files import read_for_nodes
for _ in range(2):
    print("edited:", offer_backup(Path("home.toml"), read_for_nodes(Path("home.toml"))[0], may_ask=True))
"""


@pytest.mark.parametrize(("answers", "to"), [([""], "pi3"), (["N"], ""), (["what", "yes"], "pi3")])
def test_up_asks_once(inventory, answers, to):
    inventory.write_text(HOME + DIARY + COPIED)
    replies = [(r"\[Y/n\] $", answer) for answer in answers]
    said = typed([sys.executable, "-c", OFFER], replies, directory=inventory.parent, environment=os.environ)
    assert [line for line in said.text.splitlines() if "edited" in line] == ["edited: True", "edited: False"]
    assert tomllib.loads(inventory.read_text())["backup"] == {"to": to}
    assert not list_inventory_warnings(inventory.read_text(), "home.toml")


@pytest.mark.parametrize("may_ask", [False, True], ids=["--yes", "no terminal"])
def test_a_script_is_told_and_not_asked(inventory, capsys, may_ask):
    inventory.write_text(HOME + DIARY + COPIED)
    assert not offer_backup(inventory, read_for_nodes(inventory)[0], may_ask=may_ask)
    assert inventory.read_text() == HOME + DIARY + COPIED
    assert "diary has no backup" in capsys.readouterr().err
