"""Two agents return with the inventory from before a recovery, and meet the survivor."""

from dataclasses import replace

import pytest

from picluster.failover.configuration_step import compute_recovery_epoch
from picluster.failover.member import Member
from tests.agent.support.three_agents import ThreeAgents
from tests.agent.support.workbench import inventory

pytestmark = pytest.mark.slow

RECOVERED = inventory(compute_recovery_epoch(1, 1_800_000_000), ["pi3"])


def apart(survivors_inventory):
    """Each side holds the address."""
    cluster = ThreeAgents(inventory(), seed=1)
    cluster.loss = lambda sender, receiver: float((sender == "pi3") != (receiver == "pi3"))
    cluster.restart("pi3", survivors_inventory)
    cluster.run(3_000)
    assert len(cluster.holders) == 2
    return cluster


def meet(cluster):
    cluster.loss = lambda _sender, _receiver: 0.0
    cluster.run(3_000)
    for _ in range(40):
        assert cluster.holders == ["pi3"]
        cluster.run(50)


def test_they_stand_down_say_why_and_do_not_begin_again_when_the_survivor_falls_silent():
    cluster = apart(RECOVERED)
    meet(cluster)
    notes = {node.name: node.note for node in cluster.agents["pi3"].build_snapshot("").nodes}
    assert "picluster node add pi1 --voter" in notes["pi1"]
    cluster.freeze("pi3", 60_000)
    cluster.run(3_000)
    assert not {"pi1", "pi2"} & set(cluster.holders)


def test_they_stand_down_also_if_they_have_left_the_inventory():
    meet(apart(replace(RECOVERED, nodes=RECOVERED.nodes[2:])))


def test_the_survivor_is_shown_as_the_holder_though_the_others_took_the_address_later():
    cluster = apart(RECOVERED)
    for name in ("pi1", "pi2"):
        cluster.restart(name, inventory())
    cluster.run(6_000)
    for name in ("pi1", "pi2"):  # these hold it until the survivor has heard of that
        cluster.agents[name].member.__class__ = MemberThatIgnoresEpochs
    cluster.loss = lambda _sender, _receiver: 0.0
    for _ in range(400):
        cluster.run(5)
        cluster.agents["pi3"].build_snapshot("")
    assert cluster.agents["pi3"].build_snapshot("").addresses[0].holder == "pi3"


class MemberThatIgnoresEpochs(Member):
    def handle_peer_epoch(self, _now_ns, _epoch):
        return []


def test_a_node_that_has_missed_some_steps_is_not_given_up():
    cluster = ThreeAgents(inventory(), seed=1)
    cluster.restart("pi3", inventory(5))
    cluster.run(3_000)
    assert len(cluster.holders) == 1
    assert not any(agent.member.superseded for agent in cluster.agents.values())
