"""The checks of host keys, versions, holders and shared devices."""

from __future__ import annotations

from dataclasses import replace

import pytest

from picluster import __version__
from picluster.core.model.snapshot import NodeState
from picluster.core.vitals import Rating
from picluster.monitoring.doctor.evidence import (
    Unreached,
)
from tests.monitoring.doctor.faults import (
    FREE,
    WARNING,
    agent_of,
    findings,
    snapshot,
)
from tests.monitoring.doctor.scene import (
    HEALTHY,
    INVENTORY,
    spoiled,
)


@pytest.mark.parametrize("lonely", ["pi1", "pi2", "pi3"])
def test_who_holds_an_address_is_told_by_the_agent_that_hears_most(lonely):
    quorum = replace(HEALTHY.patients[0].snapshot.quorum, alive=(lonely,))
    [finding] = findings(spoiled(lonely, snapshot(addresses=(FREE,), quorum=quorum)), "held")
    assert (finding.verdict, finding.seen) == (Rating.GOOD, "web is held by pi1")


@pytest.mark.parametrize(
    ("voters", "tie_breaker", "together", "verdict"),
    [(5, False, 2, Rating.GOOD), (5, False, 3, WARNING), (4, True, 2, Rating.GOOD), (4, True, 3, WARNING)],
)
def test_a_strip_may_take_voters_with_it_as_long_as_a_majority_stays(voters, tie_breaker, together, verdict):
    names = [f"pi{number}" for number in range(1, voters + 1)]
    nodes = [replace(INVENTORY.nodes[0], name=name, switch=None, power_strip=None) for name in names]
    nodes[:together] = [replace(node, power_strip="desk") for node in nodes[:together]]
    configuration = replace(INVENTORY.configuration, voters=tuple(names), tie_breaker=tie_breaker)
    inventory = replace(INVENTORY, nodes=tuple(nodes), configuration=configuration)
    assert [one.verdict for one in findings(replace(HEALTHY, inventory=inventory), "common fate")] == [verdict]


def test_a_node_that_shows_another_key_is_told_once():
    evidence = replace(HEALTHY, unreached={"pi9": Unreached("another key", distrusted=True)})
    assert findings(evidence, "reached") == ()
    assert [one.about for one in findings(evidence, "host key")] == ["pi9"]


def test_agents_of_one_version_that_is_not_the_one_here():
    old = [
        replace(one, facts=replace(one.facts, agent=replace(one.facts.agent, version="0.0.1"))) for one in HEALTHY.patients
    ]
    [finding] = findings(replace(HEALTHY, patients=old), "versions")
    assert finding.seen == f"0.0.1 on pi1, pi2, pi3, but this machine has {__version__}"


@pytest.mark.parametrize(("alive", "why"), [(("pi1",), "no majority"), (("pi1", "pi2"), "no candidate has taken it")])
def test_why_nobody_holds_an_address(alive, why):
    quorum = replace(HEALTHY.patients[0].snapshot.quorum, alive=alive)
    spoil = snapshot(addresses=(FREE,), quorum=quorum)
    [finding] = findings(replace(HEALTHY, patients=[spoil(HEALTHY.patients[0])]), "held")
    assert why in finding.seen
    assert finding.command.startswith("picluster recover") is (why == "no majority")


def test_a_node_that_could_hold_nothing_says_why():
    def spoil(one):
        nodes = [replace(node, state=NodeState.DEGRADED, note="eth0 is down") for node in one.snapshot.nodes[1:2]]
        return snapshot(nodes=(one.snapshot.nodes[0], *nodes, one.snapshot.nodes[2]))(one)

    evidence = replace(HEALTHY, patients=[spoil(one) for one in HEALTHY.patients])
    told = [(one.about, one.seen) for one in findings(evidence, "held") if one.verdict is WARNING]
    assert told == [("pi2", "cannot hold an address: eth0 is down")]


def test_a_node_with_a_switch_of_its_own_is_no_common_fate():
    """Also where the majority needs it."""
    configuration = replace(INVENTORY.configuration, voters=("pi1", "pi2"))
    evidence = replace(HEALTHY, inventory=replace(INVENTORY, configuration=configuration))
    assert [one.verdict for one in findings(evidence, "common fate")] == [Rating.GOOD]


def test_the_newest_version_among_the_nodes_is_the_one_to_install():
    assert findings(agent_of(version="99.0"), "versions")[0].fix == "Install picluster 99.0 on this machine"


def test_versions_are_compared_by_their_numbers():
    nodes = tuple(agent_of(version=version).patients[1] for version in ("99.10", "99.9"))
    assert findings(replace(HEALTHY, patients=nodes), "versions")[0].fix == "Install picluster 99.10 on this machine"
