"""The real node program, kernel and firewalls. Each node is a network namespace."""

import select
import socket
import subprocess
from contextlib import ExitStack

import pytest

from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.errors import AccessError
from picluster.inventory import load
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.facts import Facts, InterfaceFact
from picluster.provision.firewall.port_test import PortTest
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.prompts import Prompts
from tests.machines.addresses.router import PLAIN_SWITCH
from tests.provision.firewall.test_verdict import INVENTORY
from tests.provision.remote.stage import Session
from tests.support.calls import name_called

pytestmark = [pytest.mark.slow, pytest.mark.needs("root", "nft", "ip")]

NODES = {"pi1": "192.168.1.21", "pi2": "192.168.1.22", "pi3": "192.168.1.23"}
EVERYTHING = {"80/tcp", "443/tcp", "53/udp", "7651/tcp", "7654/tcp", "7654/udp", "7655/tcp", "7656/tcp"}


def chain(hook, rules, table="owner", kind="filter"):
    return f"table ip {table} {{ chain {hook} {{ type {kind} hook {hook} priority 0; {rules}; }}; }}\n"


STRICT = chain("input", "policy drop; ct state established,related accept; ct state invalid drop; tcp dport 22 accept")
FIREWALLS = {
    "none": ("", set()),
    "only SSH": (STRICT, EVERYTHING),
    "the home is allowed": (chain("input", "policy drop; ct state invalid drop; ip saddr 192.168.1.0/24 accept"), set()),
    "a reset, like a closed port's": (chain("input", "tcp dport 7655 reject with tcp reset"), {"7655/tcp"}),
    "one sender": (chain("input", "ip saddr 192.168.1.22 udp dport 7654 drop"), {"7654/udp"}),
    "only forwarding": (chain("forward", "policy drop"), set()),
    "Docker publishes a port": (
        STRICT + chain("prerouting", "tcp dport 80 dnat to 172.17.0.2", "docker", "nat"),
        EVERYTHING - {"80/tcp"},
    ),
    "picluster's own rule": (
        chain("forward", "policy drop") + chain("input", "udp dport 53 drop", "picluster_tunnels"),
        set(),
    ),
}


class Shell:
    def __init__(self, session, requests):
        self._session = session
        self._requests = requests

    def talk(self, request, _blobs=()):
        self._requests.append(name_called(request))
        return iter(self._session.ask(request))

    def close(self):
        pass


class Home(ExitStack):
    def __init__(self, path):
        super().__init__()
        self.path = path
        self.requests = []
        self.places = {name: self.enter_context(NetworkNamespace.create()) for name in ("switch", *NODES)}
        self.run("switch", f"ip link add lan up type bridge; {PLAIN_SWITCH}")
        self.shells = {}
        for name, address in NODES.items():
            with Links(self.places["switch"]) as links:
                links.add_veth(name, "eth0", peer_namespace=self.places[name])
            self.run("switch", f"ip link set dev {name} up master lan")
            self.run(name, f"ip link set lo up; ip link set eth0 up; ip address add {address}/24 dev eth0")
            with self.places[name].enter():
                self.shells[name] = Shell(self.enter_context(Session({})), self.requests)

    def run(self, place, script, text=""):
        with self.places[place].enter():
            subprocess.run(["sh", "-ec", script], input=text, check=True, text=True)

    def set_rules(self, name, rules):
        self.run(name, "nft -f -", f"flush ruleset\n{rules}")

    def open(self, node):
        if node.name not in self.shells:
            raise AccessError("it is off")
        return self.shells[node.name]

    def find_blocked(self, tested=NODES):
        inventory = load(INVENTORY, "home.toml")
        interfaces = {name: InterfaceFact("eth0", "", (f"{NODES[name]}/24",), wireless=False, up=True) for name in tested}
        facts = {name: Facts(interfaces=(interface,)) for name, interface in interfaces.items()}
        with NodePool(self.open, Prompts(QuietWatcher(inventory.nodes))) as pool:
            helpers = [node for node in inventory.nodes if node.name not in tested]
            findings = PortTest(pool, self.path, inventory).run(facts, helpers)
        assert not findings.untested
        return {
            (one.node, one.is_outgoing): {f"{port.number}/{port.protocol}" for port in one.ports}
            for one in findings.blockages
        }


@pytest.fixture
def home(tmp_path):
    with Home(tmp_path / "home.toml") as home:
        yield home


def test_exactly_the_blocked_ports_are_found_while_nothing_listens(home):
    for name, (rules, blocked) in FIREWALLS.items():
        home.set_rules("pi3", rules)
        assert home.find_blocked() == ({("pi3", False): blocked} if blocked else {}), name


def test_without_a_firewall_each_node_gets_one_request(home):
    assert home.find_blocked() == {}
    assert home.requests == ["read_firewall"] * 3


def test_an_outbound_firewall_is_blamed_on_the_sender(home):
    home.set_rules("pi1", chain("output", "tcp dport 7655 drop"))
    home.set_rules("pi3", chain("forward", "policy drop"))
    assert home.find_blocked() == {("pi1", True): {"7655/tcp"}}


def test_a_node_that_is_off_or_cut_off_is_no_blocked_port(home):
    home.set_rules("pi3", chain("forward", "policy drop"))
    home.run("switch", "ip link set dev pi1 nomaster")
    del home.shells["pi2"]
    assert home.find_blocked(["pi1", "pi3"]) == {}


def test_a_new_node_is_tested_from_the_others_and_no_program_notices(home):
    home.set_rules("pi3", chain("input", "tcp dport 7651 drop"))
    with home.places["pi3"].enter():
        agent = home.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        replicator = home.enter_context(socket.create_server(("", 7655)))
    agent.bind(("", 7654))
    assert home.find_blocked(["pi3"]) == {("pi3", False): {"7651/tcp"}}
    assert select.select([agent, replicator], [], [], 0)[0] == []
