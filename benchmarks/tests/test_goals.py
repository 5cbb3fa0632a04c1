"""A goal is met, is not met, or was not measured."""

from __future__ import annotations

from benchmarks.goals import GOALS
from benchmarks.tests.made_up import Found, made_up
from benchmarks.verdicts import Goal, verdict


def goal(system: str, scenario: str, figure: str, *, of_peer: bool = False) -> Goal:
    return next(
        one
        for one in GOALS
        if (one.system.key, one.scenario.key, one.column.figure, one.peer is not None) == (system, scenario, figure, of_peer)
    )


def cuts(mine_ms: float, peers_ms: float) -> Found:
    return {
        ("picluster-wired", "cut"): {"outage_ms": (mine_ms,), "double_ms": (0.0,)},
        ("keepalived-0.1s", "cut"): {"outage_ms": (peers_ms,), "double_ms": (0.0,)},
    }


def test_a_ratio_is_judged_against_the_peer_of_the_same_run() -> None:
    median = goal("picluster-wired", "cut", "outage_ms", of_peer=True)
    assert verdict(median, made_up(cuts(65.0, 100.0))).met
    missed = verdict(median, made_up(cuts(66.0, 100.0)))
    assert not missed.met
    assert (missed.reached, missed.wanted) == ("0.66", "≤ 0.65 of keepalived, advert 0.1 s")


def test_a_single_millisecond_in_which_two_answer_is_too_much() -> None:
    never = goal("picluster-wired", "cut", "double_ms")
    assert verdict(never, made_up(cuts(1.0, 1.0))).met
    twice = made_up({("picluster-wired", "cut"): {"outage_ms": (1.0, 1.0), "double_ms": (0.0, 1.0)}})
    assert not verdict(never, twice).met


def costs(mine_percent: float, keepalived_percent: float) -> Found:
    return {
        ("picluster-wired", "cost"): {"holder_percent": (mine_percent,), "memory_mb": (41.0,)},
        ("keepalived-0.1s", "cost"): {"holder_percent": (keepalived_percent,)},
    }


def test_where_keepalived_takes_more_time_picluster_is_granted_as_much_more_and_it_is_said() -> None:
    holder = goal("picluster-wired", "cost", "holder_percent")
    granted = verdict(holder, made_up(costs(2.4, 0.18)))
    assert granted.met
    assert granted.wanted == "≤ 2.40 % (1.20 × 2.00, as keepalived is slower here)"
    assert not verdict(holder, made_up(costs(2.5, 0.18))).met


def test_where_keepalived_takes_less_time_or_was_not_measured_the_bound_stays() -> None:
    holder = goal("picluster-wired", "cost", "holder_percent")
    only_ours: Found = {("picluster-wired", "cost"): {"holder_percent": (1.3,)}}
    for found in (costs(1.3, 0.01), only_ours):
        missed = verdict(holder, made_up(found))
        assert not missed.met
        assert missed.wanted == "≤ 1.20 %"


def test_a_slow_machine_is_not_granted_more_memory() -> None:
    assert not verdict(goal("picluster-wired", "cost", "memory_mb"), made_up(costs(1.0, 0.9))).met


def test_what_was_not_measured_is_not_met_and_says_so() -> None:
    found = verdict(goal("picluster-wired", "cost", "memory_mb"), made_up({}))
    assert not found.met
    assert found.reached == "not measured"


def test_nobody_of_ours_may_answer_twice_in_any_scenario_that_counts_it() -> None:
    watched = {(one.system.key, one.scenario.key) for one in GOALS if one.column.figure == "double_ms" and one.most == 0.0}
    scenarios = ("cut", "stop", "standby", "partition", "freeze", "loss", "load", "flapping")
    assert watched == {
        *((preset, scenario) for preset in ("picluster-wired", "picluster-sprint") for scenario in scenarios),
        ("picluster-wired-10", "cut"),
        ("picluster-small", "cut"),
        ("picluster-small", "calm"),
    }


def test_peers_have_no_goals() -> None:
    assert all(one.system.key.startswith("picluster") for one in GOALS)
