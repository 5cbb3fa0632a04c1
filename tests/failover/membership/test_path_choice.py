"""Two nodes with cable and Wi-Fi: their datagrams fall back, and return when the better path works in both directions."""

from ipaddress import ip_interface, ip_network
from random import Random

import pytest

from picluster.agent.messenger import Identity, Messenger
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.inventory import Role
from picluster.core.model.local_network import DiscoveredAgent, NetworkInterface
from picluster.core.model.messages import Claim, Probe
from picluster.failover.membership.path_choice import PathChoice, rank_networks
from picluster.inventory import load
from tests.agent.support.workbench import KEYRING, MS, Datagrams
from tests.failover.membership.pair import GRANT, heartbeat

INVENTORY = load('[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n', "home.toml")
NETWORKS = (ip_network("10.77.0.0/24"), ip_network("192.168.1.0/24"))
PATHS = {"cable": "10.77.0.{}", "wifi": "192.168.1.{}", "link-local": "fe80::{}%wlan0"}


def endpoint(path, node):
    return Endpoint(PATHS[path].format(node[-1]), 7654)


class TwoNodes:
    def __init__(self):
        self.now_ns = 1_000_000 * MS
        self.heartbeat = heartbeat()
        self.is_renewing = False
        """Whether pi1 sends a claim right before each heartbeat, whose grant arrives after it."""
        self.dead = set()
        """Pairs of a sender and a path."""
        self.wires = {name: Datagrams([]) for name in ("pi1", "pi2")}
        self.nodes = {
            name: Messenger(Identity(name, Role.MEMBER, number), INVENTORY, KEYRING, wire, Random(number))
            for number, (name, wire) in enumerate(self.wires.items(), 1)
        }
        for name, peer in (("pi1", "pi2"), ("pi2", "pi1")):
            endpoints = tuple(endpoint(path, peer) for path in PATHS)
            self.nodes[name].record_sightings(self.now_ns, [DiscoveredAgent(peer, "home", Role.MEMBER, "1", endpoints)])
        self.run(8)

    def run(self, seconds, dead=(), senders=("pi1", "pi2")):
        self.dead = {(sender, path) for sender in senders for path in dead}
        for _ in range(seconds * 4):
            for name, peer in (("pi1", "pi2"), ("pi2", "pi1")):
                self.now_ns += 125 * MS
                if self.is_renewing and name == "pi1":
                    self.nodes[name].send(self.now_ns, peer, Claim("web", 1, 1, 1))
                    self._carry(name, peer)
                    self.nodes[peer].send(self.now_ns, name, GRANT)
                self.nodes[name].review_paths(self.now_ns, [peer], NETWORKS)
                self.nodes[name].send_heartbeats(self.now_ns, self.heartbeat, [peer])
                self._carry(name, peer)
                self._carry(peer, name)
                if self.is_renewing and name == "pi1":
                    self.nodes[name].send(self.now_ns, peer, Claim("web", 2, 1, 1))
                    self._carry(name, peer)

    def _carry(self, sender, receiver):
        for to, data in self.wires[sender].sent:
            path = next(path for path in PATHS if endpoint(path, receiver) == to)
            if (sender, path) not in self.dead:
                self.wires[receiver].waiting.append((endpoint(path, sender), data))
        self.wires[sender].sent.clear()
        list(self.nodes[receiver].receive(self.now_ns))

    @property
    def links(self):
        return self.nodes["pi1"].links["pi2"], self.nodes["pi2"].links["pi1"]

    @property
    def path(self):
        assert all(link.is_heard(self.now_ns) for link in self.links)
        [path] = {path for path in PATHS for link in self.links if link.endpoint == endpoint(path, link.peer)}
        return path


@pytest.mark.parametrize("senders", [("pi1", "pi2"), ("pi1",), ("pi2",)])
@pytest.mark.parametrize(("dead", "fallback"), [(["cable"], "wifi"), (["cable", "wifi"], "link-local")])
def test_heartbeats_fall_back_and_return(dead, fallback, senders):
    nodes = TwoNodes()
    assert nodes.path == "cable"
    nodes.run(4, dead, senders)
    for _ in range(10):
        nodes.run(1, dead, senders)
        assert nodes.path == fallback
    nodes.run(7)
    assert nodes.path == "cable"


def test_a_grant_that_is_under_way_does_not_undo_the_return():
    nodes = TwoNodes()
    nodes.run(4, ["cable"])
    nodes.is_renewing = True
    nodes.run(7)
    assert nodes.path == "cable"


def test_a_cable_that_flaps_is_not_used_and_lost_probes_are_no_packet_loss():
    nodes = TwoNodes()
    nodes.run(4, ["cable"])
    for _ in range(20):
        nodes.run(3)
        assert nodes.path == "wifi"
        nodes.run(1, ["cable"])
    assert [link.loss_from_percent for link in nodes.links] == [0, 0]


def test_a_replayed_question_is_not_answered():
    paths = PathChoice()
    assert [paths.receive(endpoint("cable", "pi1"), Probe(7)) for _ in range(2)] == [Probe(7, is_answer=True), None]


def test_the_subnet_of_an_address_in_the_inventory_is_the_best():
    wifi, cable = endpoint("wifi", "pi2"), endpoint("cable", "pi2")
    assert not PathChoice().begin_round(1, wifi, endpoint("wifi", "pi9"), [cable], NETWORKS)[1]
    assert list(PathChoice().begin_round(1, cable, wifi, [], NETWORKS)[1]) == [wifi]


def test_subnets_are_ranked_by_the_present_links():
    def link(name, *addresses, up=True):
        return NetworkInterface(name, up, tuple(map(ip_interface, addresses)))

    links = [
        link("wlan0", "192.168.1.5/24"),
        link("eth0", "fd77::5/64", "fe80::5/64", "10.77.0.5/24", "10.77.0.100/32"),
        link("eth1", "10.1.0.5/24", up=False),
        link("podman0", "10.88.0.1/16"),
    ]
    assert list(map(str, rank_networks(links))) == ["10.77.0.0/24", "fd77::/64", "192.168.1.0/24"]
