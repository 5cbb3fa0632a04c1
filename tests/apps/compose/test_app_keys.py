"""Each key of `[apps.NAME]`, and the sections that it becomes (docs/guides/compose.md)."""

import re
from ipaddress import ip_address, ip_network

import pytest

from picluster.errors import InventoryError
from picluster.inventory.apps import Weight, apps_of
from picluster.inventory.files import read_inventory
from picluster.inventory.keys import collect_inventory_keys
from picluster.inventory.stored import StoredInventory
from picluster.inventory.toml.writer import write_section
from picluster.services.containers.podman_command import format_podman_options
from picluster.services.containers.private_values import collect_all_values, reveal_inventory
from picluster.services.links.peers import list_linked_hosts
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import APP, Desk
from tests.support.tables import cases

USUAL = {"nodes": ["pi1", "pi2"], "keep": "10 s"}


@pytest.fixture
def desk(tmp_path):
    return Desk(tmp_path)


def app_of(desk):
    return apps_of(read_inventory(desk.path))["news"]


def sections(desk, kind):
    values = collect_all_values(read_inventory(desk.path).services)
    return reveal_inventory(StoredInventory.read(app_of(desk).sections), values).tables.get(kind, {})


@cases(
    "keys, volumes",
    {
        "by default": ("", {"news": USUAL}),
        "a mirror": ('keep = "every write"', {"news": USUAL | {"keep": "every write"}}),
        "another time": ('keep = "5 min"', {"news": USUAL | {"keep": "5 min"}}),
        "a size": ('size = "20 GB"', {"news": USUAL | {"size": "20 GB"}}),
        "a disk": ('disks = { pi1 = "A" }', {"news": USUAL | {"disks": {"pi1": "A"}}}),
        "another name": ('volume = "old"', {"old": USUAL}),
        "all data is elsewhere": (
            'volumes = { data = "ssd/a", db = "ssd/b", "web/cache" = "ssd/c" }\n[volumes.ssd]\nnodes = ["pi1"]',
            {},
        ),
    },
)
def test_its_volume(desk, keys, volumes):
    assert sections(desk.keys(keys), "volumes") == volumes
    assert app_of(desk).volume == "".join(volumes)


@cases(
    "address, made",
    {
        "IPv4": ("192.168.1.60", {"news": {"address": "192.168.1.60", "candidates": ["pi1", "pi2"], "lease_ms": 3_000}}),
        "the name of another one": ("web", {}),
    },
)
def test_its_address(desk, address, made):
    desk.write({"home.toml": HOME + APP.replace("192.168.1.60", address) + '[addresses.web]\naddress = "192.168.1.9"'})
    assert sections(desk, "addresses") == made
    assert desk.services()["news-web"].ports[0].at == (address if made else "192.168.1.9")


@cases(
    "keys, said",
    {
        "a folder inside a later one": ('folders = { data = "db/inner" }', 'would share the folder "news/db"'),
        "a folder inside an earlier one": ('folders = { db = "data/inner" }', 'would share the folder "news/data"'),
        "the whole volume for one mount": ('volumes = { data = "news" }', "would share the folder"),
        "two in another volume": ('volumes = { data = "ssd/a", db = "ssd/a/b" }', 'would share the folder "ssd/a"'),
        "a dot": ('folders = { data = "./x" }', "is not a valid folder name"),
        "a slash": ('volumes = { data = "ssd/" }', "is not a valid volume name"),
        "an unknown folder": ('volumes = { date = "ssd" }', 'does not mount the folder "date". Perhaps you mean "data"'),
        "an unknown main service": ('main = "wbe"', 'has no service "wbe"'),
        "services that are a list": ('services = ["web"]', "expected sections"),
        "a service that is no section": ("services = { web = 1 }", "expected sections"),
    },
)
def test_what_is_refused(desk, keys, said):
    assert said in desk.keys(keys).mistake()


def test_a_folder_may_begin_with_the_name_of_another(desk):
    assert desk.keys('folders = { data = "db2" }').mounts("news-web")["/data"] == "/srv/news/db2"


@cases(
    "line, value",
    {
        "variables are added": ('environment = { B = "3", C = "4" }', {"A": "1", "B": "3", "C": "4"}),
        "mounts are added": ('volumes = ["news/b:/b"]', ["news/a:/a", "news/b:/b"]),
        "a command is replaced": ('command = ["other"]', ["other"]),
        "a check is replaced": (
            'check = { command = ["/bin/true"] }',
            {"command": ["/bin/true"], "every_s": 5, "timeout_s": 3, "failures": 3},
        ),
        "a number is replaced": ("start_s = 600", 600),
    },
)
def test_keys_for_one_container(desk, line, value):
    web = "image: a, command: serve, environment: [A=1, B=2], volumes: ['./a:/a'], healthcheck: {test: ask}"
    desk.write({"news/compose.yml": f"services: {{web: {{{web}}}}}"}).keys(f"[apps.news.services.web]\n{line}")
    assert sections(desk, "services")["news-web"][line.split()[0]] == value


def container_addresses(desk):
    found = {
        name: re.search(r"--ip=([\d.]+)", str(format_podman_options(service.container)))
        for name, service in desk.services().items()
    }
    return {name: ip_address(address[1]) for name, address in found.items()}


def test_a_container_gets_no_address_that_the_inventory_has_given_away(desk):
    before = container_addresses(desk)
    desk.keys(f'[services.old]\nimage = "old:1"\naddress = "news"\noptions = ["--ip={before["news-web"]}"]')
    after = container_addresses(desk)
    assert (after["old"], after["news-db"], len(set(after.values()))) == (before["news-web"], before["news-db"], 3)
    assert all(address in ip_network("10.88.0.0/16") for address in after.values())


@cases(
    "image, mount, instead",
    {
        "a proxy for Docker": ("traefik:3", "/var/run/docker.sock", "sites"),
        "an updater": ("containrrr/watchtower", "/var/run/docker.sock", "picluster services update"),
        "a proxy that reads files": ("traefik:3", "/etc/ssl", ""),
        "a program that can do without": ("homepage:1", "/var/run/docker.sock", ""),
    },
)
def test_a_program_that_is_of_no_use_without_docker(desk, image, mount, instead):
    desk.write({"news/compose.yml": f"services: {{web: {{image: '{image}', volumes: ['{mount}:{mount}']}}}}"})
    weight, note = app_of(desk).heaviest or (None, "")
    assert (weight is Weight.DOES_NOT_WORK, note.partition("Instead, use ")[2]) == (bool(instead), instead)


@pytest.mark.parametrize(("network", "knows"), [("front", True), ("back", False)])
def test_an_app_knows_only_the_names_of_apps_in_its_networks(desk, network, knows):
    file = "services: {%s: {image: a, networks: [one]}}\nnetworks: {one: {name: %s}}"
    desk.write({"news/compose.yml": file % ("web", "front"), "proxy/compose.yml": file % ("nginx", network)})
    proxy = desk.keys('[apps.proxy]\ncompose = "proxy"\naddress = "news"').services()["proxy-nginx"]
    assert ("web" in [host.name for host in list_linked_hosts(read_inventory(desk.path), proxy)]) is knows


@pytest.mark.slow
@pytest.mark.parametrize("key", collect_inventory_keys()["apps.*"])
def test_advice_for_a_key_of_an_app_names_only_keys_that_apps_have(desk, key):
    keys = {"compose": "news", "address": "192.168.1.60", "nodes": ["pi1", "pi2"]}
    mistakes = []
    for value in ("pi1, pi2", 1.5, [], [7], ["pi9"], {"pi9": 7}):
        try:
            desk.write({"home.toml": HOME + write_section(("apps", "news"), keys | {key: value})}).services()
        except InventoryError as error:
            mistakes += error.mistakes
    assert mistakes
    for mistake in mistakes:
        assert set(re.findall(r"(\w+) = ", mistake.fix.partition("{")[0])) <= set(collect_inventory_keys()["apps.*"]), str(
            mistake
        )
        assert mistake.key.startswith("apps.news"), str(mistake)


def test_a_table_to_which_nodes_could_not_add_the_sections_of_an_app_is_refused(desk):
    text = desk.path.read_text()
    assert desk.write({"home.toml": f'{text}[addresses]\nweb = {{ address = "192.168.1.9" }}'}).services()
    assert "an inline table" in desk.write({"home.toml": f'addresses = {{ web.address = "192.168.1.9" }}\n{text}'}).mistake()
