"""A reverse proxy that may have missed new guards serves no site."""

from dataclasses import replace

import pytest

from picluster.agent.observation.snapshot_builder import _build_service_node_view
from picluster.core.conditions.reasons import Code
from picluster.core.model.messages import ServiceReport
from picluster.core.model.snapshot import QuorumView
from picluster.sites.missed_access_rules import (
    AWAY_S,
    PATIENCE_S,
    REPORTING_S,
    AccessGuard,
    AccessRuleWatch,
    judge_access_rules,
)
from picluster.sites.settings import REVERSE_PROXY
from tests.core.conditions.snapshots import MISSING, NAMES, RUNNING, SILENT, cluster, everywhere

ALONE = QuorumView(NAMES, ("pi1",), 2)


def reverse_proxies(*reports, **fields):
    return cluster(everywhere(*reports, name=REVERSE_PROXY), **fields)


CURRENT = reverse_proxies()
OUTDATED = reverse_proxies((RUNNING, Code.OUTDATED))


@pytest.mark.parametrize(
    ("snapshot", "verdict"),
    [
        (CURRENT, True),
        (OUTDATED, False),
        (reverse_proxies(quorum=ALONE), None),
        (reverse_proxies(None), None),
        (reverse_proxies(RUNNING, None), None),
        (reverse_proxies(RUNNING, (MISSING, Code.NO_EXECUTOR)), None),
        (reverse_proxies(RUNNING, None, pi2=SILENT), True),
        (reverse_proxies(RUNNING, None, pi2={"uptime_s": 9_000}), None),
    ],
)
def test_the_verdict_waits_for_a_majority_and_its_versions(snapshot, verdict):
    assert judge_access_rules(snapshot, "pi1", 0) is verdict


def test_a_node_that_never_reports_is_not_waited_for():
    assert judge_access_rules(reverse_proxies(RUNNING, None), "pi1", REPORTING_S)


@pytest.mark.parametrize(("away_s", "goes_on"), [(AWAY_S - 1, True), (AWAY_S + 1, False)])
def test_a_proxy_stops_for_a_newer_one_only_if_its_node_has_been_away(away_s, goes_on):
    watch = AccessRuleWatch("pi1")
    assert watch.decide(1, OUTDATED, is_confirmed=True), "an up is under way"
    assert watch.decide(2, reverse_proxies(quorum=ALONE), is_confirmed=True)
    assert watch.decide(2 + away_s, CURRENT, is_confirmed=True), "the others' reports are still the old ones"
    assert watch.decide(4 + away_s, OUTDATED, is_confirmed=True) is goes_on


@pytest.mark.parametrize("is_removal", [False, True])
def test_a_proxy_that_was_never_away_stops_only_for_a_missed_removal(is_removal):
    for now_s in range(1_800_000_000, 1_800_000_200):
        own = ServiceReport(REVERSE_PROXY, RUNNING, version=now_s - 1, digest="old")
        newest = replace(own, version=now_s, digest="new", is_removal=is_removal)
        reasons = _build_service_node_view("pi1", own, newest, None).reasons
        watch = AccessRuleWatch("pi1")
        assert watch.decide(1, reverse_proxies((RUNNING, *reasons)), is_confirmed=True), "the removal is under way"
        assert watch.decide(1 + PATIENCE_S, OUTDATED, is_confirmed=True) is not is_removal, "another update has followed"
        assert watch.decide(2 + PATIENCE_S, CURRENT, is_confirmed=False)


def test_a_vpn_is_judged_by_its_own_version_and_stops_even_if_its_node_was_never_away():
    guard = AccessGuard("wireguard", "", "", has_trials=False)
    outdated = cluster(everywhere(name=REVERSE_PROXY), everywhere((RUNNING, Code.OUTDATED), name="wireguard"))
    assert AccessRuleWatch("pi1").decide(1, outdated, is_confirmed=False)
    assert not AccessRuleWatch("pi1", guard).decide(1, outdated, is_confirmed=False), "after a boot"
    watch = AccessRuleWatch("pi1", guard)
    assert watch.decide(1, outdated, is_confirmed=True), "an up is under way"
    assert not watch.decide(1 + PATIENCE_S, outdated, is_confirmed=True)
    assert watch.decide(99, cluster(everywhere(name="wireguard")), is_confirmed=False)
