"""The checks of firewalls, duplicate addresses and neighbours."""

from __future__ import annotations

from dataclasses import replace

import pytest

from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.vitals import Rating
from picluster.monitoring.doctor.evidence import ExaminedNode
from picluster.monitoring.doctor.findings import Finding
from picluster.monitoring.doctor.signs import ArpProbe, ArpReply
from picluster.provision.facts import UnitFact
from tests.monitoring.doctor.faults import BAD, NETWORK, deaf, findings, heard, signs, snapshot
from tests.monitoring.doctor.scene import FLOATING, HEALTHY, STRANGER, address, mac, spoiled


def test_only_a_firewall_that_is_switched_on_is_to_blame() -> None:
    def guarded(active: str) -> Finding:
        units = {"firewalld.service": UnitFact("loaded", "enabled", active)}
        [found] = findings(spoiled("pi2", lambda one: replace(deaf(one), facts=replace(one.facts, units=units))), "firewall")
        return found

    assert "firewall-cmd --add-port=7654/udp" in guarded("active").command
    assert "firewalld" not in f"{guarded('inactive')}"


def test_a_node_is_one_of_those_that_answer_for_its_own_address() -> None:
    """It does not hear itself. The floating address is on its interface before it answers for it."""
    taken = replace(HEALTHY, patients=[heard(ArpReply(address("pi2"), STRANGER)).patients[1]])
    [found] = findings(taken, "one machine for each address")
    assert (found.verdict, "pi2" in found.seen, STRANGER in found.seen) == (BAD, True, True)

    def taking(one: ExaminedNode) -> ExaminedNode:
        cable, wifi = one.facts.interfaces
        cable = replace(cable, addresses=(*cable.addresses, f"{FLOATING}/32"))
        return replace(one, facts=replace(one.facts, interfaces=(cable, wifi)))

    assert findings(spoiled("pi2", taking), "one machine for each address")[0].verdict is Rating.GOOD


def test_a_kernel_that_hides_its_peers_is_not_taken_for_a_firewall() -> None:
    """Another key looks like silence."""
    notice = make_reason(Code.DATAGRAMS_DROPPED, 7, "signed with a different key")
    [found] = findings(spoiled("pi2", lambda one: snapshot(notice_reasons=(notice,))(deaf(one))), "firewall")
    assert "a different key" in found.seen
    assert "picluster up" in found.command


def test_a_pi_with_cable_and_wifi_in_one_network_has_each_address_once() -> None:
    """It asks by Wi-Fi as well, and hears its own cable."""

    def both(one: ExaminedNode) -> ExaminedNode:
        cable, wifi = one.facts.interfaces
        wifi = replace(wifi, addresses=("192.168.1.32/24",))
        asked = (*(one.signs.answers or ()), ArpProbe("wlan0", (address("pi2"),), (ArpReply(address("pi2"), mac("pi2")),)))
        return replace(one, facts=replace(one.facts, interfaces=(cable, wifi)), signs=replace(one.signs, answers=asked))

    assert findings(spoiled("pi2", both), "one machine for each address")[0].verdict is Rating.GOOD


def test_an_address_that_is_on_its_way_is_no_quarrel() -> None:
    """What no node was asked for, nobody judges."""
    nobody = ArpProbe("eth0", (), ())
    assert findings(signs(answers=(nobody,)), "neighbours")[0].verdict is Rating.GOOD


@pytest.mark.parametrize(
    ("check", "count", "network", "is_judged"),
    [
        ("names", 1, None, False),
        ("names", 1, NETWORK, True),
        ("names", 2, None, True),
        ("firewall", 1, None, False),
        ("firewall", 2, None, True),
        ("neighbours", 1, None, False),
        ("neighbours", 2, None, True),
    ],
)
def test_nothing_is_called_good_that_had_nothing_to_be_compared_with(check, count, network, is_judged):
    evidence = replace(HEALTHY, patients=HEALTHY.patients[:count], network=network)
    assert [one.verdict for one in findings(evidence, check)] == [Rating.GOOD] * is_judged
