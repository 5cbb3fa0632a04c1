"""The pages on security name the daemons, ports and secrets that the code has."""

import re
from pathlib import Path

import pytest

from picluster.core.model.inventory import DEFAULT_PORT
from picluster.inventory import load
from picluster.notifications import paths as places
from picluster.provision.secrets import Secrets
from picluster.runtime.rules import links
from picluster.services.firewall.containers import DECOY_PORT
from picluster.services.links.packet_rules import TUNNEL_PORT
from picluster.services.system import registry_logins
from picluster.sites import haproxy
from picluster.sites.acme import section, settings
from picluster.sites.backends import agent_port
from picluster.sites.certificates.page import SERVED
from picluster.sites.settings import HTTP_PORTS
from tests.machines.reach.test_who_gets_in import read_table
from tests.provision.example_nodes import INVENTORY

ROOT = Path(__file__).parents[1]
NAMES = ("concepts/security.md", "reference/privileges.md", "reference/secrets.md")
PAGES = "".join((ROOT / "docs" / name).read_text(encoding="utf-8") for name in NAMES)
SOURCE = "".join(file.read_text(encoding="utf-8") for file in ROOT.glob("picluster/**/*.py") if "lab" not in file.parts[-4:])
RECIPES = "".join(file.read_text(encoding="utf-8") for file in ROOT.glob("inventory/services/*.toml"))


def part(heading):
    return PAGES.partition(f"## {heading}\n")[2].partition("\n## ")[0]


def test_every_unit_is_listed_with_its_user():
    units = {file.name: file.read_text(encoding="utf-8") for file in ROOT.glob("picluster/*/systemd/*.service")}
    units[section.UNIT] = section.UNIT_TEXT
    users = {name: (re.findall(r"(?m)^User=(.*)", text) or ["root"])[0] for name, text in units.items()}
    assert dict(re.findall(r"\| `(\S+\.service)` \| [`*]+([\w-]+)", part("Programs and their users"))) == users


def test_every_port_is_listed():
    inventory = load(INVENTORY, "home.toml")
    own = {DEFAULT_PORT + int(step) for step in ("0", *re.findall(r"(?m)^PORT_(?:STEP|OFFSET) = (\d+)", SOURCE))}
    own |= {agent_port(inventory.nodes[0]), haproxy.NAMES_PORT}
    own.add(links.TUNNEL_PORT)
    own |= {DECOY_PORT, TUNNEL_PORT}
    own_part = part("Ports").partition("### Recipes")[0]
    assert {int(port) for port in re.findall(r"(?m)^\| (?:TCP|UDP) (76\d\d) \|", own_part)} == own
    of_recipes = re.findall(r'"(\d+)', " ".join(re.findall(r"(?m)^ports = (\[.*?\])", RECIPES)))
    assert len(of_recipes) > 5
    assert {*of_recipes, *map(str, HTTP_PORTS)} <= set(re.findall(r"\d+", part("Ports")))


def test_each_port_of_a_recipe_has_a_row_that_says_who_gets_in():
    ports = re.findall(r'"(\d+)(/udp)?"', " ".join(re.findall(r"(?m)^ports = (\[.*?\])", RECIPES)))
    assert {f"{'UDP' if is_udp else 'TCP'} {number}" for number, is_udp in ports} <= read_table().keys()


def secrets_of_the_code():
    secrets = Secrets(Path())
    written = re.findall(r'(?:secrets\.directory|self\._secrets|locate_secrets\(\w+\)) / f?"(\w[\w.-]*)', SOURCE)
    named = (places.SECRET, registry_logins.SECRET, settings.PEER_KEY_SECRET, settings.name_credentials_file("example.org"))
    paths = (secrets.cluster_key_path, secrets.controller_key_path, secrets.host_key_path("pi1").parent)
    return sorted({*written, *named, *map(str, paths), "volumes.pem", "power", "wireguard.conf"})


@pytest.mark.parametrize("name", secrets_of_the_code())
def test_every_secret_is_listed_and_can_be_replaced(name):
    for heading in ("The secrets folder", "If secrets are stolen"):
        assert re.search(f"`{re.escape(name)}/?`", part(heading)), heading


def test_files_that_are_not_secret_are_listed_too():
    assert all(f"`{name}" in part("The secrets folder") for name in (SERVED, Secrets(Path()).known_hosts_path))
