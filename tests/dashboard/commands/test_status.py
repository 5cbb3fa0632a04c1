"""`picluster status`, of a cluster that is made up: what it says of boards that do not feel well."""

from __future__ import annotations

from dataclasses import replace

from picluster.core.model.inventory import Role
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView, QuorumView
from picluster.core.model.vitals import Vitals
from picluster.dashboard.commands.status import advise_if_no_node_answered, judge_node_readings
from picluster.dashboard.status_text import render_overview

NODES = {"pi1": Vitals(temperature_c=48.0, throttled=0), "pi2": Vitals(temperature_c=81.5, throttled=0x10001), "pi3": None}
SNAPSHOT = ClusterSnapshot(
    "home",
    "12:03:41",
    tuple(NodeView(name, Role.MEMBER, True, NodeState.READY, vitals=vitals) for name, vitals in NODES.items()),
    (),
    QuorumView(tuple(NODES), tuple(NODES), 2),
)


def test_boards_that_do_not_feel_well_are_named_the_worst_first() -> None:
    assert "pi2 voltage: too low now" in render_overview(SNAPSHOT)
    assert "pi2 temperature: 81.5 °C" in render_overview(SNAPSHOT)


def test_programs_get_every_reading() -> None:
    found = judge_node_readings(SNAPSHOT)
    assert [reading.name for reading in found["pi1"]] == [reading.name for reading in found["pi2"]]
    assert found["pi3"] == ()


def test_where_no_node_answers_the_next_command_is_told() -> None:
    nobody = replace(SNAPSHOT, nodes=tuple(NodeView(name, Role.MEMBER, True, NodeState.STARTING) for name in NODES))
    assert "no node of home responded" in advise_if_no_node_answered(nobody)
    assert "picluster up" in advise_if_no_node_answered(nobody)
    alone = (replace(nobody.nodes[0], version="0.2.0"), *nobody.nodes[1:])
    assert advise_if_no_node_answered(replace(nobody, nodes=alone)) == "", "the agent that was asked has just started"
