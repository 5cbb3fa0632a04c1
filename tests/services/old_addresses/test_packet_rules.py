"""The real script and kernel. Three nodes, their containers, a device and a visitor from outside are networks."""

import re
import shlex
import socket
import struct
import subprocess
import threading
from contextlib import ExitStack, suppress
from itertools import product

import pytest

from picluster.apps.evidence import LIST_CLIENTS, parse_clients
from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.inventory.files import read_inventory
from tests.machines.addresses.router import PLAIN_SWITCH
from tests.support.step_script import StepScript

pytestmark = [pytest.mark.slow, pytest.mark.needs("root", "nft", "ip")]

OLD = "192.168.1.11"
NODES = {"pi1": "192.168.1.21", "pi2": "192.168.1.22", "pi3": "192.168.1.23"}
APPS = {"bridged": "192.168.1.61", "host": "192.168.1.62"}
DEVICE = "192.168.1.50"
VISITOR = "203.0.113.2"
CONTAINER = "10.88.0.5"
TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM
INVENTORY = """
[cluster]
name = "home"
[network]
subnet = "192.168.1.0/24"
[nodes.pi1]
address = "{pi1}"
[nodes.pi2]
[nodes.pi3]
[apps.bridged]
compose = "bridged.yml"
address = "192.168.1.61"
old_address = "192.168.1.11"
{keys}
[apps.host]
compose = "host.yml"
address = "192.168.1.62"
old_address = "192.168.1.11"
old_ports = ["53"]
{floating}
"""
FLOATING = '[addresses.house]\naddress = "192.168.1.11"\nwas = "pi1"'
PUBLISHING = f"""table ip podman {{
    chain arriving {{ type nat hook prerouting priority -100; jump published; }}
    chain leaving {{ type nat hook output priority -100; jump published; }}
    chain published {{ fib daddr type local ip daddr {APPS["bridged"]} meta l4proto {{ tcp, udp }} dnat to {CONTAINER}; }}
    chain out {{ type nat hook postrouting priority 100; ip saddr 10.88.0.0/16 oifname eth0 masquerade; }}
}}"""


class House(ExitStack):
    """Each server answers with its name and the address of its client."""

    def __init__(self, folder):
        super().__init__()
        self._folder = folder
        self.patience_s = 5
        names = ("router", "device", "visitor", *NODES, *(f"container of {name}" for name in NODES))
        self.places = {name: self.enter_context(NetworkNamespace.create()) for name in names}
        self._wire()
        for name in NODES:
            self.serve(name, "0.0.0.0", 22)
            self.serve(name, APPS["host"], 53)
            self.serve(f"container of {name}", "0.0.0.0", 1883)

    def run(self, place, script):
        with self.places[place].enter():
            return subprocess.run(["sh", "-ec", script], check=True, stdout=subprocess.PIPE, text=True).stdout

    def _cable(self, place, name, other):
        with Links(self.places[place]) as links:
            links.add_veth(name, "eth0", peer_namespace=self.places[other])
            links.up(name)

    def _configure(self, place, address, gateway, more=""):
        commands = (
            f"link set lo up\nlink set eth0 up\naddress add {address} dev eth0\nroute add default via {gateway}\n{more}"
        )
        self.run(place, f"ip -batch - <<END\n{commands}\nEND\necho 1 >/proc/sys/net/ipv4/ip_forward")

    def _wire(self):
        self.run("router", f"ip link add lan up type bridge; ip address add 192.168.1.1/24 dev lan; {PLAIN_SWITCH}")
        for name, address in {**NODES, "device": DEVICE}.items():
            self._cable("router", name, name)
            self._configure(name, f"{address}/24", "192.168.1.1")
            self.run("router", f"ip link set dev {name} master lan")
        for name in NODES:
            self._cable(name, "podman0", f"container of {name}")
            self.run(name, f"ip address add 10.88.0.1/16 dev podman0; nft '{PUBLISHING}'")
            self._configure(f"container of {name}", f"{CONTAINER}/16", "10.88.0.1")
        self._cable("router", "wan", "visitor")
        forwarding = (
            f"table ip nat {{ chain ports {{ type nat hook prerouting priority -100; iifname wan dnat to {OLD}; }}; }}"
        )
        self.run(
            "router", f"ip address add 203.0.113.1/24 dev wan; echo 1 >/proc/sys/net/ipv4/ip_forward; nft '{forwarding}'"
        )
        self._configure("visitor", f"{VISITOR}/24", "203.0.113.1")

    def serve(self, place, address, port):
        def answer(server):
            with suppress(OSError):
                while server.type == socket.SOCK_STREAM:
                    connection, (client, _) = server.accept()
                    with connection, suppress(ConnectionError):
                        while connection.recv(1):
                            connection.sendall(f"{place}, {client}".encode())
                while (datagram := server.recvfrom(9_000))[1]:
                    server.sendto(f"{place}, {datagram[1][0]}".encode().ljust(len(datagram[0])), datagram[1])

        for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
            with self.places[place].enter():
                server = self.enter_context(socket.socket(type=kind))
            server.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
            server.bind((address, port))
            if kind == socket.SOCK_STREAM:
                server.listen()
            self.callback(wake, server)
            threading.Thread(target=answer, args=(server,), daemon=True).start()

    def install(self, *, floats=True, keys="", marks="", nodes=NODES, more=""):
        (self._folder / "bridged.yml").write_text('services: {bridged: {image: a, ports: ["1883:1883", "1883:1883/udp"]}}')
        (self._folder / "host.yml").write_text("services: {host: {image: a, network_mode: host}}")
        text = INVENTORY.format(pi1=NODES["pi1"] if floats else OLD, keys=keys, floating=FLOATING * floats) + more
        (self._folder / "home.toml").write_text(text)
        for name in nodes:
            scripts = StepScript(self._folder / name)
            scripts.stand_in("iptables")
            scripts.write("var/lib/picluster-orders/service-orders", f"home\n{marks}\n")
            self.run(name, shlex.join(scripts.write_rules(read_inventory(self._folder / "home.toml"), name)))

    def place(self, holder, runner):
        for name in NODES:
            addresses = [*([OLD] if name == holder else []), *(APPS.values() if name == runner else [])]
            additions = "".join(f"address add {address}/32 dev eth0\n" for address in addresses)
            removals = "".join(f"address flush dev eth0 to {address}\n" for address in (OLD, *APPS.values()))
            self.run(name, f"ip -batch - <<END\n{removals}{additions}neighbour flush all\nEND")
        for name in ("router", "device"):
            self.run(name, "ip neighbour flush all")

    def connect(self, place, port, kind=socket.SOCK_STREAM, address=OLD):
        with self.places[place].enter():
            client = socket.socket(type=kind)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.settimeout(self.patience_s)
        try:
            client.connect(("203.0.113.1" if place == "visitor" else address, port))
        except OSError:
            client.close()
            raise
        return client

    def reaches(self, place, address, port):
        with self.places[place].enter(), suppress(OSError), socket.create_connection((address, port), self.patience_s):
            return True
        return False

    def ask(self, place, port, kind=socket.SOCK_STREAM):
        try:
            with self.connect(place, port, kind) as client:
                return talk(client, 4_000 if kind == socket.SOCK_DGRAM else 1)
        except OSError as error:
            return type(error).__name__


def wake(server):
    with suppress(OSError):
        server.shutdown(socket.SHUT_RDWR)


def talk(client, size=1):
    client.send(bytes(size))
    return client.recv(9_000).decode().strip()


@pytest.fixture
def house(tmp_path):
    with House(tmp_path) as built:
        yield built


def test_each_port_leads_to_its_server_which_sees_the_client(house):
    house.install()
    for holder, runner in product(("pi1", "pi2"), NODES):
        house.place(holder, runner)
        servers = {22: "pi1", 53: runner, 1883: f"container of {runner}"}
        for (place, address), port in product({"device": DEVICE, "visitor": VISITOR}.items(), servers):
            for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                assert house.ask(place, port, kind) == f"{servers[port]}, {address}", (holder, runner, place, port, kind)
        for place, port in product((*NODES, *(f"container of {name}" for name in NODES if name != runner)), servers):
            assert house.ask(place, port).startswith(servers[port]), (holder, runner, place, port)


def test_a_connection_outlasts_a_takeover_of_the_old_address(house):
    house.install()
    house.place("pi1", "pi3")
    with house.connect("device", 1883) as client:
        assert talk(client) == f"container of pi3, {DEVICE}"
        house.place("pi2", "pi3")
        assert talk(client) == f"container of pi3, {DEVICE}"


def test_a_sender_with_one_port_can_change_to_the_new_address(house):
    house.install()
    house.place("pi1", "pi3")
    with house.connect("device", 1883, socket.SOCK_DGRAM) as client:
        assert talk(client) == f"container of pi3, {DEVICE}"
        client.connect((APPS["bridged"], 1883))
        assert talk(client) == f"container of pi3, {DEVICE}"


@pytest.mark.parametrize(
    ("keys", "marks", "is_passed_on"),
    [
        ("", "", True),
        ('from = "pi1"', "", False),
        ('from = "pi1"', "1 awaited bridged pi1\n2 here bridged-too pi1", False),
        ('from = "pi1"', "1 awaited host pi1\n2 unproved-here bridged pi1", True),
        ("", "1 stopped bridged", True),
        ("", "1 leaving bridged pi1", False),
        ("", "1 given-away bridged me@pi1", False),
    ],
)
def test_an_old_pi_passes_a_port_on_while_the_pis_have_its_app(house, keys, marks, is_passed_on):
    house.install(floats=False, keys=keys, marks=marks)
    house.place("pi1", "pi2")
    assert house.ask("device", 1883) == (f"container of pi2, {DEVICE}" if is_passed_on else "ConnectionRefusedError")
    assert house.ask("device", 22) == f"pi1, {DEVICE}"
    house.install(floats=False, keys=keys, marks=marks)
    assert parse_clients(house.run("pi1", LIST_CLIENTS)) == ((f"{DEVICE} at port 1883",) if is_passed_on else ())
    assert house.run("pi1", "cat /proc/sys/net/ipv4/ip_local_reserved_ports") == "53,1883\n"


@pytest.mark.parametrize("first_to_know", NODES)
def test_no_packet_circles_while_the_pis_disagree_about_an_app(house, first_to_know):
    house.install()
    house.install(marks="1 given-away host pi1", nodes=[first_to_know])
    house.place("pi2", "pi3")
    counting = f"ip daddr {OLD} udp dport 53 counter limit rate over 20/minute burst 20 packets drop"
    for name in NODES:
        house.run(name, f"nft 'table ip hops {{ chain in {{ type filter hook prerouting priority -500; {counting}; }}; }}'")
    with house.connect("device", 53, socket.SOCK_DGRAM) as client, suppress(OSError):
        client.settimeout(0.3)
        talk(client)
    hops = sum(int(re.search(r"packets (\d+)", house.run(name, "nft list table ip hops"))[1]) for name in NODES)
    assert 1 <= hops <= 2


@pytest.mark.parametrize("floats", [True, False])
def test_only_listed_senders_reach_a_listed_port(house, floats):
    ports = '1883 = ["192.168.1.0/24"]\n53 = ["everyone"]\n"53/udp" = []'
    house.install(floats=floats, more=f'[old_addresses."{OLD}".ports]\n{ports}')
    house.patience_s = 0.2
    for runner in ("pi1", "pi3"):
        house.place("pi2" if floats else "pi1", runner)
        for place, port, kind in (("visitor", 1883, TCP), ("device", 1883, UDP), ("device", 53, UDP)):
            assert house.ask(place, port, kind).endswith("Error"), (runner, place, port, kind)
    house.patience_s = 5
    assert house.ask("device", 1883) == f"container of pi3, {DEVICE}"
    assert house.ask("visitor", 53) == f"pi3, {VISITOR}"
    assert house.ask("container of pi2", 1883).startswith("container of pi3")


@pytest.mark.parametrize("bridge", ["docker0", "br-0123456789ab"])
def test_what_stays_with_docker_needs_no_entry_as_a_sender(house, bridge):
    house.install(more=f'[old_addresses."{OLD}".ports]\n1883 = ["192.168.1.0/24"]')
    house.place("pi2", "pi3")
    house.run("pi1", f"ip link set podman0 down; ip link set podman0 name {bridge} up")
    assert house.ask("container of pi1", 1883).startswith("container of pi3")


def test_a_bridge_of_the_owner_lets_no_visitor_in(house):
    house.install(floats=False, more=f'[old_addresses."{OLD}".ports]\n53 = ["192.168.1.0/24"]')
    house.place("pi1", "pi1")
    house.run("pi1", "ip link set eth0 down; ip link set eth0 name br-lan up; ip route add default via 192.168.1.1")
    assert house.ask("device", 53) == f"pi1, {DEVICE}"
    house.patience_s = 0.2
    assert house.ask("visitor", 53) == "TimeoutError"


def test_the_reverse_proxy_of_an_old_pi_has_the_senders_of_its_proxy(house):
    house.serve("pi1", "0.0.0.0", 443)
    house.place("pi1", "pi2")
    site = '[addresses.web]\naddress = "192.168.1.60"\n[sites."nas.home"]\nto = "192.168.1.4:80"\n'
    for senders, answer, patience_s in (("203.0.113.0/24", f"pi1, {VISITOR}", 5), ("198.51.100.0/24", "TimeoutError", 0.2)):
        house.install(floats=False, more=f'{site}[old_addresses."{OLD}".ports]\n443 = ["{senders}"]')
        assert house.reaches("pi2", OLD, 443)
        house.patience_s = patience_s
        assert house.ask("visitor", 443) == answer


def test_a_pi_that_boots_with_its_old_address_stays_reachable(house):
    house.install()
    house.run("pi1", f"ip address flush dev eth0; ip address add {OLD}/24 dev eth0")
    assert house.ask("device", 22) == f"pi1, {DEVICE}"
