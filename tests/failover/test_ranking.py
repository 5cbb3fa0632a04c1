"""Who goes first, and who may go at all."""

from __future__ import annotations

import ipaddress
from dataclasses import replace

from picluster.core.model.inventory import Candidate, FloatingAddress
from picluster.core.model.membership import PeerView
from picluster.failover import ranking

WELL = PeerView(fit=True, standby=False, holds=frozenset(), well_since_ns=0)
UNFIT = PeerView(fit=False, standby=False, holds=frozenset(), well_since_ns=0)
RESTING = PeerView(fit=True, standby=True, holds=frozenset(), well_since_ns=0)
EVERYBODY = {"pi1": WELL, "pi2": WELL, "pi3": WELL}


def floating(name: str = "web", **priorities: int) -> FloatingAddress:
    candidates = tuple(Candidate(node, priority) for node, priority in (priorities or dict.fromkeys(EVERYBODY, 100)).items())
    return FloatingAddress(name, ipaddress.ip_address("192.0.2.1"), "eth0", candidates)


def first(load: dict[str, int], *vacant: FloatingAddress, without: dict[str, str] | None = None) -> list[str]:
    ranks = ranking.rank_candidates(vacant, EVERYBODY, load, without or {})
    return [ranks[one.name][0] for one in vacant]


def test_only_the_fit_and_willing_are_eligible() -> None:
    assert ranking.list_eligible_candidates(floating(), {"pi1": UNFIT, "pi2": RESTING, "pi3": WELL, "pi4": WELL}) == ["pi3"]


def test_priority_goes_before_load_and_load_before_name() -> None:
    assert first({}, floating()) == ["pi1"]
    assert first({"pi1": 1}, floating()) == ["pi2"]
    assert first({"pi3": 5}, floating(pi1=100, pi3=200)) == ["pi3"]


def test_vacant_addresses_are_dealt_out_one_after_the_other() -> None:
    assert first({}, *(floating(name) for name in "abc")) == ["pi1", "pi2", "pi3"]


def test_each_address_counts_as_one_for_the_next():
    others = {"pi1": 9, "pi2": 0, "pi3": 2}
    assert first(others, *(floating(name) for name in "abc")) == ["pi2", "pi2", "pi2"]


def test_whoever_fell_silent_does_not_count_for_what_it_held() -> None:
    assert first({}, floating("a"), floating("b"), without={"a": "pi1"}) == ["pi2", "pi1"]


def test_the_preferred_node_must_be_better_and_settled() -> None:
    one = floating(pi1=200, pi2=100, pi3=100)
    late = PeerView(fit=True, standby=False, holds=frozenset(), well_since_ns=50)
    assert ranking.find_preferred_holder(one, "pi2", EVERYBODY, 10) == "pi1"
    assert ranking.find_preferred_holder(one, "pi1", EVERYBODY, 10) is None
    assert ranking.find_preferred_holder(one, "pi2", {"pi1": late, "pi3": WELL}, 10) is None


def test_where_services_are_well_nowhere_their_data_decides() -> None:
    """Else the address would be on its way back as soon as they are well: right after a boot, or an old copy's update."""
    waiting = replace(WELL, unable=frozenset({"web"}))
    one = replace(floating(), homes=("pi3",))
    assert ranking.rank_candidates([one], dict.fromkeys(EVERYBODY, waiting), {}, {})["web"] == ["pi3", "pi1", "pi2"]
    assert ranking.rank_candidates([one], {**EVERYBODY, "pi3": waiting}, {}, {})["web"] == ["pi1", "pi2", "pi3"]


def test_a_node_with_a_lossy_link_goes_last_unless_only_it_can_run_the_services() -> None:
    web = floating("web", pi1=200, pi2=100)
    peers = {"pi1": replace(WELL, lossy=True), "pi2": WELL}
    assert ranking.rank_candidates([web], peers, {}, {})["web"] == ["pi2", "pi1"]
    assert ranking.find_preferred_holder(web, "pi2", peers, 10) is None
    peers["pi2"] = replace(WELL, unable=frozenset({"web"}))
    assert ranking.rank_candidates([web], peers, {}, {})["web"] == ["pi1", "pi2"]


def test_an_address_whose_services_have_never_run_waits_at_their_first_data() -> None:
    """Another node with a copy would get the lease, and refuse the start."""
    new = replace(floating(), homes=("pi2", "pi3"), first_home="pi3")
    unable = replace(WELL, unable=frozenset({"web"}))
    assert ranking.rank_candidates([new], dict.fromkeys(EVERYBODY, unable), {"pi3": 2}, {})["web"] == ["pi3", "pi2", "pi1"]
    assert ranking.rank_candidates([new], EVERYBODY, {"pi3": 2}, {})["web"] == ["pi2", "pi3", "pi1"]


def test_a_node_that_may_fail_goes_before_one_that_will_fail() -> None:
    web = frozenset({"web"})
    peers = {
        "pi1": replace(WELL, unable=web),
        "pi2": replace(WELL, unable=web, failed=web),
        "pi3": replace(WELL, doubted=web),
        "pi4": replace(WELL, lossy=True),
    }
    address = floating("web", pi1=400, pi2=300, pi3=200, pi4=100)
    assert ranking.rank_candidates([address], peers, {}, {})["web"] == ["pi4", "pi3", "pi2", "pi1"]
    assert ranking.find_preferred_holder(address, "pi4", peers, 1) is None, "a failback risks nothing"
