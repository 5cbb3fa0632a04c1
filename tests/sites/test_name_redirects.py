"""`http://wiki.local/` leads to the app's own port, by the real packet rules, page server and HAProxy."""

import http.client
import re
import socket
import subprocess
from contextlib import closing

import pytest

from picluster.core.local_names import LocalNames
from picluster.core.model.http_page import Page
from picluster.core.system.network.http_server import listen, serve_in_background
from picluster.core.system.network.links import Links
from picluster.inventory import load
from picluster.monitoring.web.routes import Redirects
from picluster.runtime.rules.rule_file import ALWAYS
from picluster.runtime.system.firewall.kernel_rules import NEEDS_GROUPS
from picluster.sites.haproxy import CONFIGURATION
from picluster.sites.name_redirects import list_redirect_rules
from tests.discovery.system.surroundings_scene import PI, switch_with_boards
from tests.sites.reverse_proxy import ReverseProxy, nodes
from tests.support.isolation import isolated

WIKI, FOREIGN = "10.77.0.60", "203.0.113.9"
INVENTORY = f"""
cluster.name = "home"
network.subnet = "10.77.0.0/24"
nodes.pi1 = {{}}
addresses.web.address = "10.77.0.50"
addresses.wiki.address = "{WIKI}"
services.wiki = {{ image = "example.org/wiki:1", address = "wiki", ports = ["2222:22", "3001:3001"] }}
"""


def list_rules(text=INVENTORY):
    inventory = load(text, "home.toml")
    return list(list_redirect_rules(inventory, inventory.services))


def ask(place, host, path="/", source=""):
    with closing(http.client.HTTPConnection(*place, timeout=60, source_address=(source, 0))) as connection:
        connection.request("GET", path, headers={"Host": host})
        with connection.getresponse() as response:
            return response.status, response.headers["Location"]


@pytest.mark.parametrize(
    "text",
    [
        INVENTORY + "network.local_names = false",
        INVENTORY + "http.enabled = false",
        INVENTORY + 'sites."wiki.home" = { service = "wiki", port = 3001, allow = ["10.77.0.5"] }',
        INVENTORY + 'services.other = { image = "example.org/other:1", address = "wiki", ports = ["80:80"] }',
        INVENTORY + 'services.other = { unit = "nginx.service", address = "wiki" }',
        INVENTORY.replace("3001:3001", "5432:5432"),
    ],
)
def test_port_80_is_left_alone(text):
    assert list_rules(text) == []


def test_an_app_in_the_nodes_network_is_redirected_only_where_its_own_sockets_are_recognised():
    rules = list_rules(INVENTORY.replace('ports = ["2222:22", "3001:3001"]', 'network = "host", ports = ["8123"]'))
    [redirect] = [rule for rule in rules if "dnat" in rule]
    assert redirect.startswith("slices -")
    assert re.search(NEEDS_GROUPS, redirect)


@pytest.mark.slow
@pytest.mark.needs("nft")
@isolated
def test_port_80_of_an_app_redirects_the_home_and_stays_closed_to_others():
    redirects = Redirects(load(INVENTORY, "home.toml").setting(LocalNames).names)
    commands = "\n".join(line.removeprefix(ALWAYS) for line in list_rules() if line.startswith(ALWAYS))
    with switch_with_boards() as boards:
        with Links() as own, Links(boards[PI]) as links:
            own.add_address("eth0", f"{FOREIGN}/24")
            for address in (f"{WIKI}/32", "203.0.113.10/24"):
                links.add_address("eth0", address)
        with boards[PI].enter():
            subprocess.run(["nft", "-f", "-"], input=commands, text=True, check=True)
            listener = listen(7654)
        with serve_in_background(listener, lambda _path: Page("status"), by_name=redirects.find_redirect):
            assert ask((WIKI, 80), "Wiki.local", "/a%20b?c=d") == (307, "http://wiki.local:3001/a%20b?c=d")
            assert ask((WIKI, 80), WIKI) == (307, f"http://{WIKI}:3001/")
            assert ask((WIKI, 7654), "wiki.local:7654") == (200, None)
            assert ask((WIKI, 80), "wiki.example.org") == (403, None)
            with pytest.raises(ConnectionRefusedError):
                ask((WIKI, 80), "wiki.local", source=FOREIGN)
            with socket.create_connection((WIKI, 80)) as link:
                link.sendall(b"GET /\x0bx\nSet-Cookie:\xe9 HTTP/1.1\r\nHost: wiki.local\r\n\r\n")
                assert b"\r\nLocation: http://wiki.local:3001/%0BxSet-Cookie:%E9\r\n" in link.recv(1_000)


@pytest.mark.slow
@pytest.mark.needs("root", "haproxy")
def test_the_reverse_proxy_knows_the_names_only_for_the_home(tmp_path):
    """127.0.0.1 stands for the home here, and the rest of the loopback for the internet."""
    reverse_proxy = ReverseProxy(tmp_path, moved={" 127.0.0.0/8 ": " 127.0.0.1 "})
    place = "127.0.0.1", reverse_proxy.port
    with nodes(), reverse_proxy.open():
        assert ask(place, "photos.local") == (200, None)
        assert ask(place, "home.local", "/metrics") == (307, "http://home.local:7654/metrics")
        assert [ask(place, host, source="127.0.0.9")[0] for host in ("photos.local", "home.local", "photos.home")] == [
            *(404, 404, 200)
        ]
        assert 'href="http://photos.local"' in reverse_proxy.ask("localhost")[1]


def test_an_app_at_the_address_of_the_sites_is_redirected_by_the_reverse_proxy():
    text = INVENTORY + 'sites.address = "wiki"\nsites."nas.home".to = "10.77.0.20:5000"'
    assert list_rules(text) == []
    assert "prefix http://wiki.local:3001 " in dict(load(text, "home.toml").services[-1].made_files)[CONFIGURATION]
