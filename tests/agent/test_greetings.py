"""An agent and an observer meet while the clock stands still, so neither waits for a heartbeat of its own."""

from __future__ import annotations

from random import Random

from picluster.agent.messenger import Identity
from picluster.agent.observation.observer import Observer, ObserverPorts
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.inventory import Role
from picluster.core.model.local_network import DiscoveredAgent
from tests.agent.support.three_agents import ThreeAgents
from tests.agent.support.workbench import HOMES, KEYRING, Beacon, Datagrams, inventory

PLACE = Endpoint("10.77.0.1", 40_000)
CLUSTER = inventory(more='[services.names]\nunit = "names.service"\nrun = "everywhere"\n')


def sighting(number: int) -> DiscoveredAgent:
    return DiscoveredAgent(f"observer-{number}", "bench", Role.OBSERVER, "0.3.0", (PLACE,), number)


def test_an_observer_has_heartbeat_and_services_after_two_round_trips() -> None:
    stack, wire = ThreeAgents(CLUSTER, seed=1), Datagrams([])
    stack.run(2_000)
    agent, ports = stack.agents["pi1"], ObserverPorts(stack.clock, wire, Beacon())
    observer = Observer(Identity("observer-1", Role.OBSERVER, 1), CLUSTER, KEYRING, ports, Random(1))
    observer.turn()
    agent.ports.beacon.waiting = [sighting(1)]
    for _ in range(2):
        wire.sent.clear()
        agent.turn()
        wire.waiting += [(HOMES["pi1"], data) for to, data in agent.ports.datagrams.sent if to == PLACE]
        agent.ports.datagrams.sent.clear()
        observer.turn()
        agent.ports.datagrams.waiting += [(PLACE, data) for to, data in wire.sent if to == HOMES["pi1"]]
    seen = observer.snapshot()
    assert seen.nodes[0].version
    assert [one.node for one in seen.services[0].nodes] == ["pi1"]


def test_invented_observers_are_not_greeted_one_after_the_other() -> None:
    stack = ThreeAgents(CLUSTER, seed=1)
    stack.run(2_000)
    agent = stack.agents["pi1"]
    for number in range(20):
        agent.ports.beacon.waiting = [sighting(number)]
        agent.turn()
    assert [to for to, _ in agent.ports.datagrams.sent].count(PLACE) == 1
