"""A holder whose own link loses packets hands over; a loss that is not its own moves nothing."""

from __future__ import annotations

from random import Random

import pytest

from picluster.agent.network_checks import LossyLink
from picluster.core.model.events import EventKind
from picluster.core.model.inventory import Role
from picluster.core.model.messages import Cause, Hearing, Heartbeat, Held
from picluster.failover.membership.peer_link import ReplayWindow
from tests.agent.support.three_agents import NAMES, ThreeAgents
from tests.agent.support.workbench import SECOND, inventory

HEARTBEAT_NS = 300_000_000
HELD = Held("web", 100_000, 3_600_000_000, "", Cause.FIRST, 0)


class Network:
    """Measures as agents do. Paths of pi1, the holder, carry more datagrams than the others."""

    def __init__(self, names=NAMES, seed=1):
        self.names, self.chance, self.now_ns = names, Random(seed), 0
        self.windows = {(sender, receiver): ReplayWindow() for sender in names for receiver in names if sender != receiver}
        self.sent = dict.fromkeys(self.windows, 0)
        self.links = {name: LossyLink(name) for name in names}

    def run(self, seconds, loss):
        """Returns the nodes that blamed their link at any time."""
        blamed = set()
        for _ in range(seconds):
            self.now_ns += SECOND
            for way, window in self.windows.items():
                for _ in range(15 if "pi1" in way else 3):
                    self.sent[way] += 1
                    if self.chance.random() >= loss(*way):
                        window.accept(self.sent[way])
            beats = {name: self._heartbeat(name) for name in self.names}
            for name, link in self.links.items():
                peers = {other: beat for other, beat in beats.items() if other != name}
                link.update_verdict(self.now_ns, beats[name].hearings, peers, HEARTBEAT_NS)
            blamed |= {name for name, link in self.links.items() if link.reason}
        return blamed

    def _heartbeat(self, name):
        windows = ((sender, window) for (sender, receiver), window in self.windows.items() if receiver == name)
        hearings = tuple(Hearing(sender, window.newest, 0, window.loss_percent, 0) for sender, window in windows)
        return Heartbeat(Role.MEMBER, 1, True, False, False, 1, "0.2.0", 0, hearings=hearings)


def at(*nodes, share=0.2):
    return lambda sender, receiver: share if sender in nodes or receiver in nodes else 0.0


def settled(names=NAMES, seed=1):
    network = Network(names, seed)
    assert not network.run(25, at())
    return network


@pytest.mark.parametrize("loss", [at("pi1"), lambda sender, _: 0.3 * (sender == "pi1"), lambda _, to: 0.3 * (to == "pi1")])
def test_only_the_node_with_the_bad_link_blames_it(loss):
    network = settled()
    assert not network.run(10, loss)
    assert network.run(20, loss) == {"pi1"}
    assert network.links["pi1"].clean_peers == {"pi2", "pi3"}


def test_two_bad_links_among_five_nodes_are_both_found():
    network = settled((*NAMES, "pi4", "pi5"))
    assert network.run(90, at("pi1", "pi2")) == {"pi1", "pi2"}
    assert network.links["pi1"].clean_peers == {"pi3", "pi4", "pi5"}


@pytest.mark.parametrize("share", [0.05, 0.1, 0.2, 0.5])
def test_a_switch_that_loses_packets_for_all_blames_nobody(share):
    network = settled()
    for _ in range(10):
        assert not network.run(60, at(*NAMES, share=share))
        assert not network.run(30, at())


def test_one_bad_path_blames_neither_end():
    assert not settled().run(120, lambda *ends: 0.3 * ("pi3" not in ends))


def test_two_nodes_cannot_tell_whose_link_it_is():
    assert not settled(("pi1", "pi2")).run(120, at("pi1"))


@pytest.mark.parametrize("node", ["pi1", "pi2"])
def test_a_short_interruption_is_no_lossy_link(node):
    network = settled()
    assert not network.run(5, at(node, share=1)) | network.run(60, at())


def test_the_verdict_ends_a_minute_after_the_repair():
    network = settled()
    network.run(30, at("pi1"))
    link = network.links["pi1"]
    assert str(link.reason) == "its link loses about 20 % of its packets"
    network.run(50, at())
    assert link.reason
    assert not link.is_handover_due(network.now_ns, HELD), "an address that is still here may stay"
    network.run(20, at())
    assert not link.reason


def test_handovers_that_do_not_last_become_rarer():
    network, begun_s = settled(), []
    link = network.links["pi1"]
    for _ in range(350):
        network.run(1, at("pi1", share=0.4))
        if link.is_handover_due(network.now_ns, HELD):
            link.record_handover(network.now_ns, "web")
            begun_s.append(network.now_ns // SECOND)
    assert [at_s - begun_s[0] for at_s in begun_s] == [0, 20, 60, 140, 300]


def holding(more=""):
    cluster = ThreeAgents(inventory(more=more), seed=1)
    while not cluster.holders:
        cluster.run(400)
    cluster.events.clear()
    return cluster


@pytest.mark.scenario
def test_an_agent_hands_over_says_why_and_remains_the_last_resort():
    cluster = holding()
    [first] = cluster.holders
    cluster.loss = at(first)
    cluster.run(35_000)
    [second] = cluster.holders
    assert [(event.node, event.reason) for event in cluster.told(EventKind.TOOK)] == [(first, "unfit")]
    assert ["its link loses" in event.text for event in cluster.told(EventKind.FITNESS)] == [True]
    seen = cluster.agents[second].build_snapshot("")
    assert [node.name for node in seen.nodes if "its link loses" in node.note] == [first]
    assert seen.addresses[0].successors[-1] == first
    for name in set(NAMES) - {first}:
        cluster.agents[name].set_standby(True)
        cluster.run(1_000)
    assert cluster.holders == [first]


@pytest.mark.scenario
def test_agents_behind_a_lossy_switch_keep_the_address_in_place():
    cluster = holding()
    cluster.loss = at(*NAMES)
    cluster.run(45_000)
    assert not cluster.told(EventKind.FITNESS)
    assert not cluster.told(EventKind.TOOK)
