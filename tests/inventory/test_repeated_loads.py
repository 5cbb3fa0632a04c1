"""Commands of many steps load each text of the inventory once, and no later load is stale."""

import cProfile
import pstats
import re
import socket

import pytest

from picluster.cli.main import main
from picluster.core.system.files import create_file
from picluster.failover.wire import Keyring
from picluster.inventory.files import read_inventory, read_with_warnings
from picluster.inventory.loader import load, reusing_loads
from picluster.provision.secrets import make_secrets
from picluster.provision.ssh.keys import make_key_pair
from picluster.services.commands.container_images import open_container_images

INVENTORY = """[cluster]
name = "home"
[network]
subnet = "192.168.1.0/24"
gateway = "192.168.1.1"
[addresses.web]
address = "192.168.1.200"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[apps.wiki]
compose = "wiki/compose.yml"
address = "192.168.1.60"
"""
COMPOSE = 'services:\n  web:\n    image: registry.invalid/web:{}\n    ports: ["8080:80"]\n    volumes: ["./data:/data"]\n'


def write_app(folder, tag=1):
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "compose.yml").write_text(COMPOSE.format(tag))


@pytest.fixture
def inventory(tmp_path):
    write_app(tmp_path / "wiki")
    path = tmp_path / "home.toml"
    path.write_text(f'{INVENTORY}[backup]\nto = "pi3"\n')
    return path


def count_loads(*words, code=0):
    with cProfile.Profile() as profile:
        assert main(words) == code
    return int(pstats.Stats(profile).get_stats_profile().func_profiles["load_with_details"].ncalls)


def test_adding_an_app_loads_the_inventory_once_before_and_once_after(inventory):
    write_app(inventory.parent / "blog")
    assert count_loads("services", "add", str(inventory.parent / "blog"), "--yes", "-i", str(inventory)) == 2


def test_each_further_app_of_a_folder_costs_at_most_two_loads(inventory):
    def count(apps):
        folder = inventory.parent / f"stacks{apps}"
        for number in range(apps):
            write_app(folder / f"app{number}")
        return count_loads("services", "add", str(folder), "--dry-run", "-i", str(inventory))

    assert count(5) - count(2) <= 2 * 3


def test_an_edit_of_a_compose_file_is_seen_after_the_block(inventory):
    def read_image():
        return load(INVENTORY, str(inventory)).services[0].container.image

    with reusing_loads():
        assert read_image().endswith(":1")
    write_app(inventory.parent / "wiki", tag=2)
    assert read_image().endswith(":2")
    write_app(inventory.parent / "wiki", tag=3)
    with reusing_loads():
        assert read_image().endswith(":3")


def test_a_plan_sees_an_edit_within_the_block_and_so_do_the_steps_after_it(inventory):
    with reusing_loads(), reusing_loads():
        read_inventory(inventory)
        write_app(inventory.parent / "wiki", tag=2)
        planned = read_with_warnings(inventory).inventory
        assert planned.services[0].container.image.endswith(":2")
        assert read_inventory(inventory) is planned


def test_a_pinned_image_ends_the_reuse(inventory):
    with reusing_loads():
        before = read_inventory(inventory)
        open_container_images(inventory, print).keep({"registry.invalid/web:1": f"sha256:{'a' * 64}"})
        assert read_inventory(inventory) is not before


@pytest.mark.slow
@pytest.mark.parametrize(("words", "code"), [("add pi5 --address 127.0.0.1", 2), ("remove pi4 --gone", 1)])
def test_a_change_of_members_loads_the_inventory_five_times(inventory, monkeypatch, words, code):
    """Before the question, for the session, to find waiting edits, with the change, and for the plan. No Pi answers."""
    monkeypatch.setenv("HOME", str(inventory.parent))
    names = ("pi1", "pi2", "pi3", "pi4")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        text = re.sub(r"(subnet|gateway) = .*\n", "", inventory.read_text()).replace("192.168.1.", "192.0.2.")
        text += f'[nodes.pi4]\n[quorum]\nvoters = ["pi1", "pi2", "pi3"]\n[access]\nport = {closed.getsockname()[1]}\n'
        for number, name in enumerate(names):
            text = text.replace(f"[nodes.{name}]\n", f'[nodes.{name}]\naddress = "127.0.0.1"\nport = {7000 + number}\n')
        inventory.write_text(text)
        make_secrets(inventory, names, Keyring.fresh, make_key_pair, create_file)
        assert count_loads("node", *words.split(), "--yes", "-i", str(inventory), code=code) <= 5
    assert read_inventory(inventory).node_names != names
