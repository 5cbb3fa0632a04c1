"""Who hears whom, judged and told."""

from __future__ import annotations

from dataclasses import replace

from picluster.core.conditions.link_faults import PathState, describe_link_faults, judge_paths
from tests.dashboard.example import HEALTHY, SILENT, hearing


def test_all_is_well_and_nothing_is_said() -> None:
    judged = judge_paths(hearing(HEALTHY))
    assert {judged[index][index] for index in range(5)} == {PathState.ITSELF}
    assert {way for row in judged for way in row} == {PathState.ITSELF, PathState.GOOD}
    assert describe_link_faults(hearing(HEALTHY)) == ()


def test_a_fault_that_goes_one_way_is_told_apart_from_one_that_goes_both() -> None:
    snapshot = hearing(HEALTHY, deaf={("pi1", "pi2"), ("pi3", "nas"), ("nas", "pi3")})
    judged = judge_paths(snapshot)
    assert (judged[0][1], judged[1][0]) == (PathState.ONE_WAY, PathState.GOOD)
    assert (judged[2][4], judged[4][2]) == (PathState.BROKEN, PathState.BROKEN)
    assert describe_link_faults(snapshot) == (
        "pi2 cannot reach pi1, though pi1 reaches pi2",
        "nas and pi3 cannot reach each other",
    )


def test_who_does_not_run_is_no_fault_of_the_links() -> None:
    judged = judge_paths(hearing(SILENT))
    assert [row[0] for row in judged] == [PathState.ITSELF, *[PathState.AWAY] * 4]
    assert judged[0][1:] == (PathState.UNKNOWN,) * 4, "what a silent node hears, nobody knows"
    assert describe_link_faults(hearing(SILENT)) == ()


def test_a_lossy_way_is_no_broken_one() -> None:
    nodes = list(hearing(HEALTHY).nodes)
    nodes[0] = replace(nodes[0], hears=(None, 4, 5, 100, 0))
    assert judge_paths(replace(HEALTHY, nodes=tuple(nodes)))[0] == (
        PathState.ITSELF,
        PathState.GOOD,
        PathState.LOSSY,
        PathState.LOSSY,
        PathState.GOOD,
    )


def test_agents_of_another_version_tell_nothing() -> None:
    assert {way for row in judge_paths(HEALTHY) for way in row} == {PathState.ITSELF, PathState.UNKNOWN}
