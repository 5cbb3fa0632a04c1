"""What all agents' words come to."""

from __future__ import annotations

import pytest

from picluster.agent.clients.health import (
    AgentReport,
    build_agent_report,
    explain_majority_loss,
    explain_missing_holder,
    judge_cluster_health,
    sees_all_well,
)
from picluster.core.model.inventory import Role
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, NodeState, NodeView, QuorumView
from tests.controller.shells import inventory_of

PIS = inventory_of("pi1", "pi2", "pi3")


def account(node: str, hears: str, holder: str = "pi1") -> AgentReport:
    return AgentReport(node, frozenset(hears.split()), {"web": holder} if holder else {})


def accounts(*told: AgentReport) -> dict[str, AgentReport]:
    return {one.node: one for one in told}


def test_it_is_well_where_everybody_hears_everybody_and_the_holder_agrees() -> None:
    everybody = "pi1 pi2 pi3"
    standing = judge_cluster_health(PIS, accounts(*(account(node, everybody) for node in everybody.split())))
    assert (standing.is_well, standing.describe_problems(), standing.holders) == (True, (), {"web": "pi1"})


def test_a_node_that_no_majority_hears_is_not_well_whatever_it_says() -> None:
    standing = judge_cluster_health(
        PIS, accounts(account("pi1", "pi1 pi2"), account("pi2", "pi1 pi2"), account("pi3", "pi1 pi2 pi3"))
    )
    assert dict(standing.unheard) == {"pi3": 1}
    assert standing.describe_problems() == ("pi3 reaches 1 of the 2 voters needed",)


def test_one_node_may_be_missing_where_a_majority_hears_the_rest() -> None:
    standing = judge_cluster_health(PIS, accounts(account("pi1", "pi1 pi2"), account("pi2", "pi1 pi2")))
    assert dict(standing.unheard) == {"pi3": 0}
    assert standing.holders == {"web": "pi1"}


@pytest.mark.parametrize(
    "told",
    [
        (account("pi1", "pi1 pi2 pi3", ""), account("pi2", "pi1 pi2 pi3"), account("pi3", "pi1 pi2 pi3")),
        (account("pi1", "pi1"), account("pi2", "pi2 pi3", "pi2"), account("pi3", "pi2 pi3", "pi3")),
        (),
    ],
    ids=["the holder does not say so", "nobody agrees", "nobody is asked"],
)
def test_an_address_is_held_only_by_whom_a_majority_agrees_on(told: tuple[AgentReport, ...]) -> None:
    standing = judge_cluster_health(PIS, accounts(*told))
    assert standing.holders == {"web": None}
    assert "web has no holder" in standing.describe_problems()


def test_a_witness_or_another_that_does_not_vote_is_heard_by_voters() -> None:
    inventory = inventory_of("pi1", "pi2", "pi3", "pi4", voters=("pi1", "pi2", "pi3"))
    everybody = "pi1 pi2 pi3 pi4"
    told = accounts(account("pi1", everybody), account("pi2", everybody), account("pi4", everybody))
    assert judge_cluster_health(inventory, told).unheard == {}


def test_one_agent_that_sees_everybody_is_enough_for_a_glance() -> None:
    assert sees_all_well(PIS, account("pi1", "pi1 pi2 pi3"))
    assert not sees_all_well(PIS, account("pi1", "pi1 pi2"))
    assert not sees_all_well(PIS, account("pi1", "pi1 pi2 pi3", ""))


def test_a_voter_that_a_majority_needs_cannot_be_spared() -> None:
    three = accounts(*(account(node, "pi1 pi2 pi3") for node in ("pi1", "pi2", "pi3")))
    assert explain_majority_loss(PIS, three, ["pi1"]) == ""
    two = accounts(account("pi1", "pi1 pi2"), account("pi2", "pi1 pi2"))
    assert "without pi1 there is no majority" in explain_majority_loss(PIS, two, ["pi1"])
    assert "only pi1 would remain" in explain_majority_loss(PIS, two, ["pi2"])
    assert explain_majority_loss(PIS, two, ["pi3"]) == "", "it is gone already"
    assert explain_majority_loss(PIS, accounts(account("pi1", "pi1")), ["pi1"]) == "", "there is no majority to lose"


def test_who_is_starting_or_silent_or_gone_is_not_heard() -> None:
    states = {"pi1": "holder", "pi2": "starting", "pi3": "silent", "pi4": "left", "pi5": "degraded"}
    nodes = tuple(NodeView(name, Role.MEMBER, True, NodeState(state)) for name, state in states.items())
    web = FloatingView("web", "192.0.2.50", (), None)
    cluster = ClusterSnapshot("home", "12:00:00", nodes, (web,), QuorumView((), (), 0))
    assert build_agent_report("pi1", cluster) == AgentReport("pi1", frozenset({"pi1", "pi5"}), {})


@pytest.mark.parametrize(
    ("holders", "text"),
    [
        ({"pi2": "pi1", "pi3": "pi1"}, "pi1 holds web, but its agent cannot be asked"),
        ({"pi1": "pi1"}, "too few agents confirm the holder of web"),
        ({}, "no agent can be asked for the holder of web"),
        ({"pi2": "", "pi3": ""}, "web has no holder, according to the reachable agents"),
    ],
)
def test_a_holder_that_cannot_be_asked_is_not_denied(holders: dict[str, str], text: str) -> None:
    reports = accounts(*(account(node, "pi1 pi2 pi3", holder) for node, holder in holders.items()))
    assert judge_cluster_health(PIS, reports).holders["web"] is None
    assert explain_missing_holder(reports, "web") == text
