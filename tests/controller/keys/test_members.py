"""Pis come and go while the owner has unapplied edits. Afterwards each Pi is like a fresh card without those edits."""

import random
import re

import pytest

from picluster.agent.install.agent import INVENTORY
from picluster.controller.cluster.installed_files import fetch_installed_files
from picluster.controller.cluster.installed_inventory import WAITING_TABLES, find_installed_services
from picluster.controller.cluster.retirement import plan_retirement
from picluster.controller.edits.holdings import Holdings
from picluster.inventory.files import read_for_nodes
from picluster.inventory.keys import collect_inventory_keys
from picluster.inventory.stored import read_installed
from picluster.provision.secrets import open_secrets
from picluster.provision.software.unit_files import read_unit_files
from picluster.services.containers.image_choice import EARLIER
from picluster.services.install.service_files import read_available_service_files
from tests.controller.keys import table
from tests.controller.keys.home import Edition, Home, format_toml, make_cards, make_image, run_up
from tests.controller.keys.model_node import ModelNode
from tests.controller.keys.table import merge, parse, remove
from tests.provision.example_nodes import TRIXIE, a_file

SETTINGS = parse(f"""{table.BASE}{table.UNIT}{table.SPREAD_SITE}{table.SITE}{table.APP}{table.PUBLIC}
quorum.voters = ["pi1", "pi2", "pi3"]
apps.notes.nodes = ["pi1", "pi2"]
services.dns = {{ local_domain = "lan", files."/etc/dnsmasq.d/own.conf" = "two.conf" }}
services.wiki = {{ files."/etc/wiki/wiki.conf" = "one.conf", secrets."/etc/wiki/password" = "one" }}
services.wiki.files."/etc/systemd/system/forum.service.d/own.conf" = "unit.conf"
""")
PI4 = parse('nodes.pi4.address = "192.168.1.24"')
EDITED_SETTINGS = (
    'system.packages = ["tmux"]',
    "failover.lease_ms = 900",
    'services.box.ports = ["8082:80"]',
    table.OUTSIDE_SITE,
    table.BROKER,
    'apps.notes.compose = "notes/other.yml"',
)
EDITED_FILES = ("one.conf", "two.conf", "unit.conf", "home.secrets/one", "notes/site/page")
FILES = table.FILES | {
    "notes/site/page": "one\n",
    "notes/compose.yml": table.FILES["notes/compose.yml"].replace('"./files:/files"', '"./files:/files", "./site:/site:ro"'),
}


class Cluster:
    def __init__(self, folder):
        self.folder = folder
        self.path = folder / "home.toml"
        self.home = Home(folder, FILES, table.SECRETS)
        self.nodes = self.home.set_up_fresh_cards(self.home.read(SETTINGS))

    def find_installed(self, pinned=None):
        texts = [node.files[INVENTORY].content.decode() for node in self.nodes.values()]
        holdings = [Holdings(read_installed(text), text=text) for text in texts]
        services = find_installed_services(holdings, read_for_nodes(self.path)[1], WAITING_TABLES)
        inventory = services.merge_into(*read_for_nodes(self.path))[0]
        own = read_available_service_files(inventory, self.path, open_secrets(self.path))

        def ask(names, question):
            return {name: self.nodes[name].answer(question) for name in names}

        return services, fetch_installed_files(inventory.services, own, pinned or {}, list(self.nodes), ask)


def describe_services(nodes):
    return {
        (name, path): (file.digest, file.mode)
        for name, node in nodes.items()
        for path, file in node.files.items()
        if path != INVENTORY and "log-allowances" not in path  # the Pis' inventory lacks the limits of logs
    }


@pytest.mark.scenario
@pytest.mark.parametrize("seed", range(4))
def test_pis_come_and_go_while_edits_wait(tmp_path, seed):
    chance = random.Random(seed)
    cluster = Cluster(tmp_path)
    expected = []
    for settings, newcomers in ((merge(SETTINGS, PI4), {"pi4": ModelNode("pi4", TRIXIE)}), (SETTINGS, {})):
        fresh = make_cards() | newcomers
        cluster.path.write_text(format_toml(settings))
        run_up(Edition(cluster.path), fresh)
        expected.append(describe_services(fresh))
    edited = SETTINGS
    for edit in chance.sample(EDITED_SETTINGS, seed * 2):
        edited = merge(edited, parse(edit))
    for name in EDITED_FILES if seed < 2 else chance.sample(EDITED_FILES, 3):
        (tmp_path / name).write_text("edited\n")
    if seed == 3:
        edited = remove(edited, ("services", "wiki"))
        (tmp_path / "one.conf").unlink()
    cluster.path.write_text(format_toml(edited))

    installed = cluster.find_installed()
    cluster.path.write_text(format_toml(merge(edited, PI4)))
    cluster.nodes["pi4"] = ModelNode("pi4", TRIXIE)
    run_up(Edition(cluster.path, *installed), cluster.nodes)
    assert describe_services(cluster.nodes) == expected[0]

    installed = cluster.find_installed()
    cluster.path.write_text(format_toml(edited))
    del cluster.nodes["pi4"]
    run_up(Edition(cluster.path, *installed), cluster.nodes)
    assert describe_services(cluster.nodes) == expected[1]


def test_the_edits_of_each_table_wait_unless_it_is_about_the_nodes():
    assert {*collect_inventory_keys()[""]} - {*WAITING_TABLES} == {"cluster", "quorum", "nodes", "access", "apps"}


@pytest.fixture
def cluster(tmp_path):
    return Cluster(tmp_path)


def test_a_file_that_was_changed_on_a_pi_does_not_spread(cluster):
    for path in ("/etc/wiki/wiki.conf", "/etc/systemd/system/forum.service.d/own.conf"):
        cluster.nodes["pi1"].files[path] = a_file("damaged\n")
    assert cluster.find_installed()[1].apps == ()
    for name in ("one.conf", "unit.conf"):
        (cluster.folder / name).write_text("edited\n")
    files = cluster.find_installed()[1].contents.files
    assert {name: file.content.decode() for name, file in files.items()} == {name: FILES[name] for name in files} != {}
    assert sorted(files) == ["one.conf", "unit.conf"]


def list_started_at_boot(node):
    drop_ins = (file for path, file in node.files.items() if ".target.d/" in path)
    wanted = {unit for file in drop_ins for unit in re.findall(r"(?m)^Wants=(.*)", file.content.decode())}
    return (node.enabled | wanted) - ModelNode("fresh", TRIXIE).enabled


def test_a_removed_pi_starts_nothing_at_boot_until_it_is_added_again(cluster):
    node = cluster.nodes["pi3"]
    before = list_started_at_boot(node)
    assert "dnsmasq.service" in before
    node.apply(plan_retirement(node.answer, tuple(read_unit_files())))
    assert list_started_at_boot(node) == set()
    run_up(Edition(cluster.path), cluster.nodes)
    assert before - list_started_at_boot(node) <= {"wiki.service"}, "only the executor starts that"


def test_an_image_that_was_only_pinned_waits(cluster):
    image = "example.org/box:1"
    release = make_image(image).release
    assert cluster.find_installed({image: release, image + EARLIER: "older"})[1].images == {}
    assert cluster.find_installed({image: "newest", image + EARLIER: f"newer {release} older"})[1].images == {image: release}


def test_a_removed_pi_leaves_the_candidates_that_the_pis_have(cluster):
    def write(nodes, settings):
        names = ", ".join(f'"{name}"' for name in nodes)
        keys = f"addresses.web = {{ candidates = [{names}], priorities.{nodes[-1]} = 7 }}"
        cluster.path.write_text(format_toml(merge(settings, parse(keys))))

    write(["pi1", "pi4"], merge(SETTINGS, PI4))
    text = read_for_nodes(cluster.path)[1].decode()
    write(["pi1", "pi2"], SETTINGS)
    inventory, content = read_for_nodes(cluster.path)
    services = find_installed_services([Holdings(read_installed(text), text=text)], content, WAITING_TABLES)
    web = services.merge_into(inventory, content)[0].configuration.find_address("web")
    assert [candidate.node for candidate in web.candidates] == ["pi1"]
