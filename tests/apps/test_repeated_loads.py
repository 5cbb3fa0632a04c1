"""`services add` loads each text of the inventory once, and no later load is stale."""

import cProfile
import pstats

import pytest

from picluster.apps.repeated_loads import load, reusing_loads
from picluster.cli.main import main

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


def count_loads(*words):
    with cProfile.Profile() as profile:
        assert main(words) == 0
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
