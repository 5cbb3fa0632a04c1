"""The recipe `hello`: its place in an inventory, and its program."""

import socket
import threading
from contextlib import closing
from http.client import HTTPConnection

import pytest

from picluster.apps.recipes.commands.catalogue import load_bundled_recipes
from picluster.cli.main import main
from picluster.inventory.files import read_inventory
from picluster.service_recipes.hello_server import Server
from picluster.sites.backends import list_site_servers
from picluster.sites.dns_records import list_manual_dns_entries, resolve_site_names
from picluster.sites.settings import Sites
from tests.apps.recipes.test_service_recipes import HOME, add, home  # noqa: F401  a fixture

WEB = '[addresses.web]\naddress = "192.0.2.50"\n'


def find_url(path):
    [url] = next(service.sites for service in read_inventory(path).services if service.name == "hello")
    return url


def test_it_follows_the_address_and_the_pis_and_needs_no_name(home):  # noqa: F811
    home.write_text(HOME + WEB)
    add("hello")
    assert find_url(home) == "http://192.0.2.50/"
    home.write_text(home.read_text().replace("192.0.2.50", "192.0.2.51") + "[nodes.pi5]\n[nodes.pi6]\n")
    assert find_url(home) == "http://192.0.2.51/"
    inventory = read_inventory(home)
    servers = list_site_servers(inventory, inventory.setting(Sites).bare_site)
    assert [server.name for server in servers] == ["pi1", "pi2", "pi3", "pi4", "pi5", "pi6"]
    assert list_manual_dns_entries(inventory) == []
    assert resolve_site_names(inventory, lambda _: {}).addresses == {}


@pytest.mark.parametrize("address", [WEB, WEB.replace("web", "main"), ""], ids=["usual", "renamed", "none"])
@pytest.mark.parametrize("dns", ["dns", "pihole"])
def test_it_keeps_its_url_beside_all_other_recipes_and_goes_alone(home, address, dns):  # noqa: F811
    home.write_text(HOME + address)
    add("hello")
    url = find_url(home)
    for name in (dns, *sorted(load_bundled_recipes().keys() - {"hello", "dns", "pihole", "dhcp"})):
        add(name)
    home.write_text(home.read_text() + '[sites."nas.home"]\nto = "192.0.2.20:5000"\n')
    assert find_url(home) == url
    assert main(["services", "remove", "hello", "--yes"]) == 0
    assert read_inventory(home).setting(Sites).names == ("nas.home",)
    add("hello")
    assert find_url(home) == url


def test_the_program_names_its_pi_and_serves_no_files():
    name = socket.gethostname().partition(".")[0]
    with Server(0, load_bundled_recipes()["hello"].programs["hello/page.html"]) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()

        def get(path):
            with closing(HTTPConnection("127.0.0.1", server.server_address[1], timeout=60)) as connection:
                connection.request("GET", path)
                response = connection.getresponse()
                return response.status, response.read().decode()

        try:
            assert get("/name?again") == (200, f"{name}\n")
            _, page = get("/")
            assert f">{name}<" in page
            assert "http://" not in page
            assert "https://" not in page
            assert get("/server.py")[0] == 404
        finally:
            server.shutdown()
