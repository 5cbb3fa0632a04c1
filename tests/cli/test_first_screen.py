"""`picluster` without a verb fits one screen, whatever it finds."""

import shutil
import sys
from dataclasses import replace

import pytest

from picluster.cli.first_screen import BEGINNING, NEXT_COMMANDS, build_first_screen, describe_state, offer_next_commands
from picluster.lab.backend import mount_memory_directory
from picluster.lab.cluster_files import Stack, write_cluster_files
from picluster.lab.demo.script import Director
from picluster.lab.namespaces import NamespaceWorld
from picluster.lab.processes import build_lab_environment
from tests.cli.declared import COMMANDS
from tests.cli.test_help import parse_example
from tests.dashboard.example import HEALTHY, SCENES, node
from tests.machines.support.terminal import typed
from tests.patience import until
from tests.support.isolation import isolated
from tests.support.manual import ROOT

pytestmark = pytest.mark.slow


def show(directory, **variables):
    command = [sys.executable, "-m", "picluster.cli.main"]
    said = typed(command, directory=directory, environment=build_lab_environment() | variables)
    assert said.code == 2
    assert len(said.text.splitlines()) < 23
    assert max(map(len, said.text.splitlines())) < 80
    return " ".join(said.text.split())


def test_an_empty_folder_and_a_clone_show_where_to_begin(tmp_path):
    beginning = show(tmp_path)
    assert beginning.index("picluster demo") < beginning.index("picluster new") < beginning.index("picluster up")
    shutil.copytree(ROOT / "inventory", tmp_path / "inventory", ignore=shutil.ignore_patterns("*.secrets", "*.key"))
    assert show(tmp_path) == beginning


def test_every_offered_command_is_valid(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "NAME.toml").touch()
    for line in (*NEXT_COMMANDS, *(line for section in BEGINNING.values() for line in section)):
        assert parse_example(line.removeprefix("picluster ")) in COMMANDS.values()


@pytest.mark.parametrize(
    "ending", ["[nodes", "".join(f"wrong{number} = 1\n" for number in range(30))], ids=["syntax", "keys"]
)
def test_a_broken_inventory_shows_its_first_mistakes(tmp_path, ending):
    write_cluster_files(Stack(3), tmp_path)
    (tmp_path / "cluster.toml").write_text(Stack(3).format_inventory() + ending)
    shown = show(tmp_path)
    assert "! cluster.toml" in shown
    assert "picluster check" in shown


def test_it_says_why_no_cluster_can_be_asked(tmp_path):
    (tmp_path / "home.toml").write_text(Stack(3).format_inventory())
    assert "without the keys in home.secrets" in show(tmp_path)
    for name in ("home", "shed"):
        (tmp_path / f"{name}.toml").touch()
        (tmp_path / f"{name}.secrets").mkdir()
    assert "This folder has several clusters: home, shed." in show(tmp_path)
    assert "cluster.key" in show(tmp_path, PICLUSTER_INVENTORY="home")
    assert 'there is no inventory "barn"' in show(tmp_path, PICLUSTER_INVENTORY="barn")


@isolated
def test_it_shows_pis_that_are_off_then_well_then_one_short():
    with NamespaceWorld(Stack(3), mount_memory_directory()) as world:
        assert "lab: no Pi responded" in show(world.directory)
        Director(world).start()
        until(lambda: "lab is healthy: 3 of 3 Pis up" in show(world.directory), "all are shown")
        until(lambda: "lab is healthy" in build_first_screen(world.run_dir("pi2")), "a node shows them too")
        world.cut("pi1")
        until(lambda: "Check its power and network cable" in show(world.directory), "pi1 is missed")


def test_many_problems_are_counted():
    troubled = replace(HEALTHY, nodes=tuple(node(number, note="its fan has stopped") for number in range(1, 19)))
    assert describe_state(troubled).endswith("pi8: its fan has stopped\n! and 10 more")


@pytest.mark.parametrize(("scene", "command"), [("healthy", "services add"), ("house", "ps"), ("house-cut", "doctor")])
def test_the_next_commands_follow_the_state(scene, command):
    assert f"picluster {command} " in offer_next_commands(SCENES[scene])
