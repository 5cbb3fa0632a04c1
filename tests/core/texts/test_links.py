"""Who hears whom, judged and told."""

from __future__ import annotations

from dataclasses import replace

from picluster.core.texts.links import Way, faults, ways
from tests.dashboard.example import HEALTHY, SILENT, hearing


def test_all_is_well_and_nothing_is_said() -> None:
    judged = ways(hearing(HEALTHY))
    assert {judged[index][index] for index in range(5)} == {Way.ITSELF}
    assert {way for row in judged for way in row} == {Way.ITSELF, Way.GOOD}
    assert faults(hearing(HEALTHY)) == ()


def test_a_fault_that_goes_one_way_is_told_apart_from_one_that_goes_both() -> None:
    snapshot = hearing(HEALTHY, deaf={("pi1", "pi2"), ("pi3", "nas"), ("nas", "pi3")})
    judged = ways(snapshot)
    assert (judged[0][1], judged[1][0]) == (Way.ONE_WAY, Way.GOOD)
    assert (judged[2][4], judged[4][2]) == (Way.BROKEN, Way.BROKEN)
    assert faults(snapshot) == ("pi2 does not reach pi1, though pi1 reaches pi2", "nas and pi3 do not reach each other")


def test_who_does_not_run_is_no_fault_of_the_links() -> None:
    judged = ways(hearing(SILENT))
    assert [row[0] for row in judged] == [Way.ITSELF, *[Way.AWAY] * 4]
    assert judged[0][1:] == (Way.UNKNOWN,) * 4, "what a silent node hears, nobody knows"
    assert faults(hearing(SILENT)) == ()


def test_a_lossy_way_is_no_broken_one() -> None:
    nodes = list(hearing(HEALTHY).nodes)
    nodes[0] = replace(nodes[0], hears=(None, 4, 5, 100, 0))
    assert ways(replace(HEALTHY, nodes=tuple(nodes)))[0] == (Way.ITSELF, Way.GOOD, Way.LOSSY, Way.LOSSY, Way.GOOD)


def test_agents_of_another_version_tell_nothing() -> None:
    assert {way for row in ways(HEALTHY) for way in row} == {Way.ITSELF, Way.UNKNOWN}
