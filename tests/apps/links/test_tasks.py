"""What the owner is told to change for an old address, and whether `add` lets it float."""

import tomllib
from types import SimpleNamespace

import pytest

from picluster.apps.links.system.own_files import read_own_files
from picluster.apps.links.tasks import describe_tasks_after_export, describe_tasks_after_move
from picluster.apps.moves.commands import address_questions
from picluster.inventory import load
from picluster.inventory.files import read_inventory
from tests.services.links.homes import OLD, write_home

ADDRESS = "192.168.1.20"


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "dns").mkdir()
    (tmp_path / "dns/dnsmasq.conf").write_text(f"address=/home/{ADDRESS}\naddress=/new/192.168.1.62\n")
    write_home(
        tmp_path,
        dns=('dns: {image: a, ports: ["53:53/udp"], volumes: ["./dnsmasq.conf:/etc/dnsmasq.conf:ro"]}', OLD),
        caddy=('caddy: {image: a, ports: ["80:80", "443:443"], environment: {OTHER: 192.168.1.200}}', OLD),
        wiki=(f'wiki: {{image: a, ports: ["8080:80"], environment: {{URL: "http://{ADDRESS}:8080"}}}}', OLD),
    )
    return tmp_path / "home.toml"


def list_tasks(path):
    inventory = read_inventory(path)
    return describe_tasks_after_move(inventory, read_own_files(path, inventory))


def test_each_task_has_its_new_value_and_the_file_beside_the_inventory(home):
    assert list_tasks(home)[ADDRESS] == [
        f"! {ADDRESS} does not fail over. To keep using it on your devices, turn off its machine (unless it is a node) "
        f"and run: picluster float {ADDRESS}",
        "  Or replace it:",
        "    with 192.168.1.61 as the DNS server in your router",
        "    with 192.168.1.62 for the names of your sites, in dns/dnsmasq.conf",
        "    with 192.168.1.61 in devices, bookmarks and port forwards, for port 53 of dns",
        "    with 192.168.1.62 in devices, bookmarks and port forwards, for ports 80 and 443 of caddy",
        "    with 192.168.1.63 in devices, bookmarks and port forwards, for port 8080 of wiki",
        "    with the app's own address in wiki/compose.yml, if clients get it from there (a base URL, for example)",
    ]


def test_a_port_that_is_forwarded_for_nobody_is_named(home):
    home.write_text(f'{home.read_text()}\n[old_addresses."{ADDRESS}".ports]\n"53/udp" = []\n80 = ["everyone"]\n')
    assert list_tasks(home)[ADDRESS][-1].startswith(f"! No device can use port 53/udp at {ADDRESS} until")


def test_an_address_that_floats_leaves_nothing_to_do(home):
    home.write_text(f'{home.read_text()}\n[addresses.house]\naddress = "{ADDRESS}"\n')
    assert list_tasks(home) == {}


def test_an_export_names_the_files_that_have_the_apps_address(home):
    inventory = read_inventory(home)
    lines = list(describe_tasks_after_export(inventory, ["caddy"], ADDRESS, read_own_files(home, inventory)))
    assert lines[0].endswith(f"replace them with {ADDRESS}:")
    assert lines[1:] == ["    192.168.1.62 of caddy, which is also in dns/dnsmasq.conf"]


@pytest.mark.parametrize(
    ("asks", "manager", "answer", "floats"),
    [(True, "found", True, True), (True, "found", False, False), (False, "found", True, False), (True, "", True, False)],
)
def test_only_a_typed_yes_lets_the_address_float(home, monkeypatch, asks, manager, answer, floats):
    text = home.read_text()
    proposal = SimpleNamespace(text=text, inventory=load(text, str(home)), has_sites=False)
    monkeypatch.setattr(address_questions, "find_free_floating_address", lambda _inventory: "192.168.1.249")
    monkeypatch.setattr(address_questions, "confirm", lambda _question, yes: yes or answer)
    host = SimpleNamespace(node="pi1", run_script=lambda _script: manager)
    keys = tomllib.loads(address_questions.offer_floating(proposal, host, ADDRESS, asks=asks))["nodes"]["pi1"]
    assert keys == {"address": ADDRESS, **({"new_address": "192.168.1.249"} if floats else {})}
