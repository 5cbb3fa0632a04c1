"""All verbs accept the same names for apps and containers. A verb has accepted a name once it turns to the nodes."""

import json
import re
import socket
from contextlib import suppress

import pytest

from picluster.controller.commands.new import create_missing_secrets
from picluster.core.console.options import Completion
from picluster.core.model.snapshot import ClusterSnapshot, QuorumView, ServiceView
from picluster.inventory.files import read_inventory
from picluster.provision.commands.ssh_session import NodePool
from tests.cli.declared import COMMANDS, declarations_of
from tests.support.verbs import call

pytestmark = pytest.mark.slow

INVENTORY = """
[cluster]
name = "home"
[nodes]
pi1.address = "192.0.2.1"
pi2.address = "192.0.2.2"
pi3.address = "192.0.2.3"
[backup]
to = "pi3"
[apps.shop]
compose = "shop"
address = "192.0.2.8"
main = "server"
nodes = ["pi1", "pi2"]
keep = "10 s"
"""
COMPOSE = """services:
  server: {image: "127.0.0.1:1/shop:1", ports: ["80:80"], volumes: ["./data:/data"]}
  Search_Index: {image: "127.0.0.1:1/index:1", ports: ["81:80"], volumes: ["./index:/data"]}
  shop-db: {image: "127.0.0.1:1/db:1", ports: ["82:80"], volumes: ["./db:/data"]}
"""
NAMES = {
    "shop/server": "shop",
    "shop/shop": "shop",
    "shop/Search_Index": "shop-search-index",
    "shop/search-index": "shop-search-index",
    "shop-search-index": "shop-search-index",
    "shop/shop-db": "shop-db",
    "shop/db": "shop-db",
    "shop-db": "shop-db",
}
"""As in the Compose file, as `ps` prints them, and as the nodes know them."""
LINES = {
    **dict.fromkeys(("services logs", "logs", "services exec", "services run", "services kept", "services accept"), "{}"),
    **dict.fromkeys(("services rollback", "services rehearse", "backup", "restore", "rehearse", "drill"), "{}"),
    "services update": "{} --dry-run",
    "services cp": "{}:/data/file .",
    "edit": "{} /data/file --print",
    "up": "--force-recreate {} --dry-run",
    "move": "{} --to pi2",
}
ASK_THE_AGENTS = ("services start", "services stop", "services restart")
FOR_WHOLE_APPS = {
    "services copy": "{} --dry-run",
    "services export": "{} --to old --dry-run",
    "services remove": "{} --dry-run",
    "nightly on": "{} --dry-run",
}
FOR_RECIPES = ("services renew", "services password")
UNKNOWN = re.compile(r"no (service|app|node|floating address)|unknown|not a node")


class TurnsToNodes(BaseException):
    pass


@pytest.fixture
def desk(tmp_path, monkeypatch):
    def refuse(*_arguments, **_options):
        raise OSError("this test has no network")

    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/compose.yml").write_text(COMPOSE)
    (tmp_path / "home.toml").write_text(INVENTORY)
    create_missing_secrets(tmp_path / "home.toml", ["pi1", "pi2", "pi3"])
    monkeypatch.setattr(socket, "getaddrinfo", refuse)
    for method in ("connect", "connect_ex", "sendto"):
        monkeypatch.setattr(socket.socket, method, refuse)
    return tmp_path


def find_refusal(desk, command, line, name):
    def turn_to_nodes(*_arguments):
        raise TurnsToNodes

    with pytest.MonkeyPatch.context() as patches, suppress(TurnsToNodes):
        patches.setattr(NodePool, "__enter__", turn_to_nodes)
        done = call(*command.split(), *line.format(name).split(), "-i", "home.toml", cwd=desk)
        return done.stderr if done.returncode else ""
    return ""


def test_every_verb_that_completes_a_service_has_a_row():
    takers = {name for name in COMMANDS if any(one.completes is Completion.SERVICES for one in declarations_of(name))}
    assert takers <= {*LINES, *ASK_THE_AGENTS, *FOR_WHOLE_APPS, *FOR_RECIPES, "services ps"}


@pytest.mark.parametrize("command", LINES)
def test_a_verb_accepts_all_names_and_refuses_others(desk, command):
    refusals = {name: find_refusal(desk, command, LINES[command], name) for name in ("shop", *NAMES)}
    if command == "services update":  # it turns to the registries
        refusals = {name: text for name, text in refusals.items() if UNKNOWN.search(text)}
    assert not any(refusals.values()), refusals
    if command != "restore":  # the backups may have an app that the inventory lacks
        assert "shop/dv" in find_refusal(desk, command, LINES[command], "shop/dv")


@pytest.mark.parametrize("command", ASK_THE_AGENTS)
def test_an_order_goes_to_the_container_that_the_name_means(desk, command):
    for name, service in NAMES.items():
        assert call(*command.split(), name, "--dry-run", "-i", "home.toml", cwd=desk).stdout.split()[3:] == [service]


def test_ps_shows_the_container_that_the_name_means(desk, monkeypatch):
    services = read_inventory(desk / "home.toml").services
    views = tuple(ServiceView(one.name, one.unit, one.run, one.address, app=one.app) for one in services)
    snapshot = ClusterSnapshot("home", "12:00:00", (), (), QuorumView((), (), 0), services=views)
    monkeypatch.setattr("picluster.services.commands.list_services.observe_cluster", lambda *_, **__: (snapshot, None))
    monkeypatch.setattr("picluster.services.commands.list_services.advise_if_no_node_answered", lambda _: "")
    for name, service in NAMES.items():
        shown = call("ps", name, "--json", "-i", "home.toml", cwd=desk)
        assert [view["service"] for view in json.loads(shown.stdout)] == [service], shown
    assert call("ps", "shop/dv", "-i", "home.toml", cwd=desk).returncode == 2


@pytest.mark.parametrize("command", FOR_WHOLE_APPS)
def test_a_verb_for_whole_apps_names_the_app_of_a_container(desk, command):
    for name in NAMES:
        assert f"{name} is part of shop" in find_refusal(desk, command, FOR_WHOLE_APPS[command], name)
