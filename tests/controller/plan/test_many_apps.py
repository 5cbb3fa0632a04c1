"""The work of a plan grows about as fast as the number of apps. Calls are counted, since time depends on the machine."""

import cProfile
from dataclasses import replace

import pytest

from picluster.controller.plan.desired_state import build_fact_question
from picluster.inventory.files import read_for_nodes
from picluster.provision.firewall.needs import PortQuery, list_needed_ports
from tests.provision.example_nodes import MATERIAL

HEAD = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n[backup]\nto = "pi3"\n'
COMPOSE = """services:
  web: {image: "web:1", ports: ["8080:80"], volumes: ["files:/files"], depends_on: [db]}
  db: {image: "db:1", volumes: ["data:/data"]}
volumes: {files: {}, data: {}}
"""


def list_resources(_path, inventory, text):
    build_fact_question(inventory, inventory.nodes[0], replace(MATERIAL, inventory_text=text))


def list_ports(path, inventory, _text):
    list_needed_ports(PortQuery(path, inventory, inventory.nodes[0]))


def count_calls(folder, work, count):
    path = folder / "home.toml"
    apps = (f'[apps.a{count}x{n}]\ncompose = "compose.yml"\naddress = "192.168.1.{100 + n}"\n' for n in range(count))
    path.write_text(HEAD + "".join(apps))
    (folder / "compose.yml").write_text(COMPOSE)
    loaded = read_for_nodes(path)
    with cProfile.Profile() as profile:
        work(path, *loaded)
    return sum(entry.callcount for entry in profile.getstats())


@pytest.mark.slow
@pytest.mark.parametrize("work", [list_resources, list_ports])
def test_four_times_the_apps_take_at_most_six_times_the_work(tmp_path, work):
    _with_imports, few, many = (count_calls(tmp_path, work, count) for count in (1, 10, 40))
    assert many <= 6 * few
