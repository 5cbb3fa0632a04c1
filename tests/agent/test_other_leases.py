"""An inventory with leases of another length reaches one agent after the other."""

from __future__ import annotations

import itertools

import pytest

from picluster.core.model.events import EventKind
from tests.agent.support.three_agents import NAMES, ThreeAgents
from tests.agent.support.workbench import inventory

INVENTORIES = {
    "wired": inventory(),
    "service": inventory(more='[services.ticks]\nunit = "ticks.service"\naddress = "web"\n'),
    "wifi": inventory(more='[failover]\npreset = "wifi"\n'),
}
CHANGES = list(itertools.permutations(INVENTORIES, 2))


def holding(name, seed):
    cluster = ThreeAgents(INVENTORIES[name], seed)
    while not cluster.holders:
        cluster.run(400)
    cluster.run(400)
    cluster.events.clear()
    return cluster


@pytest.mark.parametrize("order", list(itertools.permutations(NAMES)), ids=" ".join)
@pytest.mark.parametrize(("before", "after"), CHANGES)
@pytest.mark.scenario
def test_the_address_stays_whoever_reads_it_first(before, after, order):
    cluster = holding(before, seed=1)
    holders = cluster.holders
    for name in order:
        cluster.reload(name, INVENTORIES[after])
        cluster.run(1_000)
    cluster.run(4_000)
    assert cluster.holders == holders
    assert not cluster.told(EventKind.LOST)


@pytest.mark.slow
def test_agents_that_are_kept_from_running_meanwhile_go_on_and_tell_no_outage_below_zero():
    takeovers = 0
    for seed in range(60):
        cluster = holding("wired", seed)
        chance = cluster.chance
        cluster.clock.halting = chance.choice((0, 0.002, 0.01))
        for name in chance.sample(NAMES, len(NAMES)):
            cluster.reload(name, INVENTORIES["service"])
            cluster.run(chance.choice((0, 10, 70)))
            cluster.freeze(chance.choice(NAMES), chance.choice((0, 150, 500)))
            cluster.run(chance.choice((0, 100, 600)))
        cluster.run(1_000)
        assert all(event.took_ms >= 0 for event in cluster.told(EventKind.TOOK)), seed
        takeovers += len(cluster.told(EventKind.TOOK))
    assert takeovers >= 10
