"""To whom, at which addresses and under which names a node shows the status page."""

import socket
import subprocess
from contextlib import ExitStack
from ipaddress import ip_network

import pytest

from picluster.core.model.http_page import Page
from picluster.core.system.network.home_clients import HomeClients
from picluster.core.system.network.http_server import listen, serve_in_background
from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.monitoring.web.page_access import is_served_at
from picluster.monitoring.web.settings import Http
from tests.needs import need_ipv6

HOME = """
cluster.name = "home"
nodes = { pi1 = {}, pi2 = {}, pi3 = {} }
addresses.web.address = "192.168.1.50"
[services.dns]
unit = "dnsmasq.service"
run = "everywhere"
local_domain = "house"
[sites]
address = "web"
[sites."status.example.org/pis/"]
to = "192.168.1.50:7654"
[http]
"""


@pytest.mark.parametrize(
    ("address", "networks", "is_served"),
    [
        ("203.0.113.5", "", True),
        ("192.0.2.127", "192.0.2.0/25", True),
        ("192.0.2.128", "192.0.2.0/25", False),
        ("203.0.113.5", "192.0.2.0/25 203.0.113.0/24", True),
        ("::ffff:192.0.2.1", "192.0.2.0/25", True),
        ("::ffff:203.0.113.5", "192.0.2.0/25", False),
        ("2001:db8::1", "192.0.2.0/25", False),
        ("fe80::1%eth0", "fe80::/10", True),
    ],
)
def test_only_addresses_in_the_networks_are_served(address, networks, is_served):
    assert is_served_at(address, [ip_network(network) for network in networks.split()]) is is_served


def fetch_status(client, place, header=""):
    with client:
        client.settimeout(20)
        client.connect(place)
        client.sendall(f"GET / HTTP/1.0\r\n{header}\r\n".encode())
        answer = client.makefile().read()
    assert ("the state" in answer) == (" 200 " in answer)
    return int(answer.split()[1])


def test_it_answers_only_under_names_that_the_home_can_own(tmp_path):
    (resolver := tmp_path / "resolv.conf").write_text("nameserver 192.168.1.1\nsearch Speedport.ip. net .\n")
    http = load(f'{HOME}names = ["Mine.example"]', "home.toml").setting(Http)
    own = "192.168.1.50:7654 203.0.113.5 [2001:db8::1]:7654 2001:db8::1:7654 pi1 localhost:7654 PI1.local. pi1.lan:7654"
    own += " pi1.home.arpa pi1.fritz.box pi1.speedport.ip pi1.house status.example.org mine.example a.mine.example"
    foreign = "other.example other.example:7654 example.org lan.example notmine.example 192.168.1.50.example a.net a.plan"
    listener = listen(0, "127.0.0.1")
    place = listener.getsockname()
    with serve_in_background(listener, lambda _: Page("the state"), clients=HomeClients((), http.names, resolver)):
        found = {host: fetch_status(socket.socket(), place, f"hOst: {host}\r\n") for host in f"{own} {foreign}".split()}
        assert fetch_status(socket.socket(), place) == 200  # as HAProxy checks
    assert found == dict.fromkeys(own.split(), 200) | dict.fromkeys(foreign.split(), 403)


@pytest.mark.parametrize("line", ['names = ["*.example.org"]', 'names = ["example.org:7654"]', 'clients = ["all"]'])
def test_a_wrong_name_or_client_is_a_mistake(line):
    with pytest.raises(InventoryError, match=f"http.{line.split()[0]}"):
        load(HOME + line, "home.toml")


@pytest.mark.needs("root", "ip")
def test_it_answers_only_private_and_on_link_clients_and_listed_ones():
    need_ipv6()
    admitted = ["192.0.2.9", "2001:db8:1::9", "10.1.2.3", "100.64.0.9", "fd00::9", "198.51.100.9"]
    foreign = ["203.0.113.9", "2001:db8:2::9", "2001:db8:3::9"]
    http = load(f'{HOME}clients = ["198.51.100.0/24"]', "home.toml").setting(Http)
    with ExitStack() as stack:
        pi, router = (stack.enter_context(NetworkNamespace.create()) for _ in range(2))

        def run(place, *lines):
            with place.enter():
                subprocess.run(["ip", "-batch", "-"], input="\n".join(lines), text=True, check=True)

        def ask(source):
            with router.enter():
                client = socket.socket(socket.AF_INET6 if ":" in source else socket.AF_INET)
            client.bind((source, 0))
            return fetch_status(client, ("2001:db8:1::11" if ":" in source else "192.0.2.11", 7654))

        def add(*addresses):
            return [f"address add {address} dev eth0{' nodad' * (':' in address)}" for address in addresses]

        with Links(pi) as links:
            links.add_veth("eth0", "eth0", peer_namespace=router)
        run(router, "link set eth0 up", *add("192.0.2.1/24", "2001:db8:1::1/64", *admitted, *foreign))
        routes = ("default dev eth0", "default via 2001:db8:1::1", "2001:db8:2::/64 via 2001:db8:1::1")
        run(pi, "link set eth0 up", *add("192.0.2.11/24", "2001:db8:1::11/64"), *(f"route add {one}" for one in routes))
        with pi.enter():
            clients = HomeClients(http.clients)
            stack.enter_context(serve_in_background(listen(7654), lambda _: Page("the state"), clients=clients))
        found = {source: ask(source) for source in (*admitted, *foreign)}
        assert found == dict.fromkeys(admitted, 200) | dict.fromkeys(foreign, 403)
        run(pi, "route add 2001:db8:3::/64 dev eth0")  # the provider's new prefix
        assert ask("2001:db8:3::9") == 200
