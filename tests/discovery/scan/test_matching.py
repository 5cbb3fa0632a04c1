"""Which machine is which node, what it is to a cluster, and what the inventory could be told of it."""

from __future__ import annotations

import ipaddress
from dataclasses import replace
from itertools import product

import pytest

from picluster.controller.setup.questions import select_fresh_pis
from picluster.core.model.inventory import Inventory, Role
from picluster.core.model.local_network import Echo, MdnsReception, MdnsService, Neighbour
from picluster.discovery.commands.discover import evaluate_scan
from picluster.discovery.commands.network_scan import RawScan
from picluster.discovery.fresh_card import FreshCard
from picluster.discovery.records import Announcement
from picluster.discovery.scan.hosts import Affiliation, is_pi, merge_into_hosts
from picluster.discovery.scan.matching import Sign, classify_hosts, find_missing_board_settings
from picluster.inventory import load
from picluster.monitoring.doctor.evidence import Evidence, Network
from picluster.monitoring.doctor.findings import Rating
from picluster.monitoring.doctor.network_checks import check_mdns
from tests.discovery.scan.scene import INVENTORY, agent, card, found_of, heard, workstation

SERIAL_3 = b"\x17serial=10000000ABCDEF03"
NEIGHBOUR = Neighbour(ipaddress.IPv4Address("192.168.1.90"), "dc:a6:32:00:00:05")


@pytest.mark.parametrize(
    ("service", "node", "sign"),
    [
        (agent("home", "pi3", "192.168.1.90"), "pi3", Sign.AGENT),
        (card("pi2", "192.168.1.22", FreshCard("home", "pi4", serial="10000000abcdef03")), "pi4", Sign.CARD),
        (heard("pi1", "192.168.1.22", SERIAL_3), "pi3", Sign.SERIAL),
        (workstation("pi1", "192.168.1.22", "DC:A6:32:00:00:05"), "pi5", Sign.MAC),
        (heard("pi1", "192.168.1.22"), "pi2", Sign.ADDRESS),
        (heard("pi1", "192.168.1.91"), "pi1", Sign.NAME),
    ],
    ids=lambda value: value.value if isinstance(value, Sign) else "",
)
def test_a_machine_is_what_the_inventory_calls_it_by_the_surest_sign(service: MdnsService, node: str, sign: Sign) -> None:
    [found] = found_of(service)
    assert found.match is not None
    assert (found.node, found.match.sign) == (node, sign)


def test_the_mac_of_a_neighbour_counts_too() -> None:
    [found] = found_of(heard("attic", "192.168.1.90"), neighbours=(NEIGHBOUR,))
    assert (found.node, found.host.mac) == ("pi5", NEIGHBOUR.mac)


def test_a_floating_address_is_no_machine_of_its_own() -> None:
    """Its holder answers for it with its own MAC."""
    floating = Neighbour(ipaddress.IPv4Address("192.168.1.200"), NEIGHBOUR.mac)
    [found] = found_of(heard("attic", "192.168.1.90"), neighbours=(NEIGHBOUR, floating))
    assert found.host.addresses == ("192.168.1.90",)


def test_an_agent_is_ours_or_theirs_and_an_observer_is_nobody() -> None:
    services = [
        agent("home", "pi1", "192.168.1.21"),
        agent("office", "pi1", "192.168.1.31"),
        agent("home", "laptop", "192.168.1.41", Role.OBSERVER),
    ]
    assert [one.standing for one in found_of(*services)] == [Affiliation.OURS, Affiliation.FOREIGN]
    assert {one.standing for one in found_of(*services, inventory=None)} == {Affiliation.FOREIGN}


def test_a_card_is_ours_until_an_agent_speaks_and_another_clusters_is_theirs() -> None:
    ours = card("pi4", "192.168.1.24", FreshCard("home", "pi4"))
    assert [one.standing for one in found_of(ours)] == [Affiliation.CARD]
    assert [one.standing for one in found_of(ours, agent("home", "pi4", "192.168.1.24"))] == [Affiliation.OURS]
    assert [one.standing for one in found_of(card("pi4", "192.168.1.24", FreshCard("office", "pi4")))] == [
        Affiliation.FOREIGN
    ]
    assert [one.standing for one in found_of(heard("pi1", "192.168.1.21"))] == [Affiliation.FRESH]


def test_what_is_heard_of_one_machine_is_told_once() -> None:
    services = [
        agent("home", "pi1", "192.168.1.21"),
        heard("pi1", "192.168.1.21", b"\x14model=Raspberry Pi 5"),
        MdnsService("_workstation._tcp", "pi1 [B8:27:EB:00:00:01]", "pi1.local", ("fd00::21", "fe80::1"), 9),
    ]
    [host] = merge_into_hosts(services, ())
    assert (host.name, host.addresses, host.mac) == ("pi1", ("192.168.1.21", "fd00::21"), "b8:27:eb:00:00:01")
    assert (host.model, host.agent is not None, host.announced) == ("Raspberry Pi 5", True, True)


def test_two_serial_numbers_are_two_boards_and_two_names_are_two_machines() -> None:
    assert (
        len(
            merge_into_hosts(
                [heard("pi1", "192.168.1.21", b"\x08serial=1"), heard("pi1", "192.168.1.22", b"\x08serial=2")], ()
            )
        )
        == 2
    )
    assert len(merge_into_hosts([heard("pi1", "192.168.1.21"), heard("pi2", "192.168.1.21")], ())) == 2


@pytest.mark.parametrize(
    ("mac", "pi"),
    [("dc:a6:32:00:00:01", True), ("f0:40:af:9a:00:01", True), ("f0:40:af:1a:00:01", False), ("52:54:00:00:00:01", False)],
)
def test_a_pi_is_known_by_its_maker(mac: str, pi: bool) -> None:
    [host] = merge_into_hosts([workstation("attic", "192.168.1.21", mac)], ())
    assert is_pi(host) == pi
    found, others = classify_hosts([host], None)
    assert (len(found), others) == ((1, ()) if pi else (0, ("attic",)))


def test_a_pi_may_say_nothing_but_the_name_that_all_are_born_with() -> None:
    services = [MdnsService("", "", f"{name}.local", (address,), 0) for name, address in
                (("raspberrypi", "192.168.1.31"), ("raspberrypi-2", "192.168.1.32"), ("box", "192.168.1.33"))]  # fmt: skip
    found, others = classify_hosts(merge_into_hosts(services, ()), INVENTORY)
    assert [one.host.name for one in found] == ["raspberrypi", "raspberrypi-2"]
    assert others == ("box",)


# ── what the inventory lacks ────────────────────────────────────────────────────────────────────────────────────────────


def offered(*services: MdnsService, inventory: Inventory = INVENTORY) -> list[tuple[str, dict[str, str]]]:
    found = found_of(*services, inventory=inventory)
    return [(one.node, dict(one.settings)) for one in find_missing_board_settings(found, inventory)]


def test_the_serial_number_of_a_member_is_offered() -> None:
    said = Announcement("home", "pi4", Role.MEMBER, "0.8.0", 7, 7654, "Raspberry Pi 5", "10000000abcdef04")
    member = replace(agent("home", "pi4", "192.168.1.24"), text=said.text)
    assert offered(member) == [("pi4", {"serial": "10000000abcdef04"})]


def test_serial_number_and_mac_are_offered_where_the_inventory_has_none() -> None:
    fresh = card("pi4", "192.168.1.24", FreshCard("home", "pi4", serial="10000000abcdef04"))
    there = workstation("pi4", "192.168.1.24", "dc:a6:32:00:00:04")
    assert offered(fresh, there) == [("pi4", {"serial": "10000000abcdef04", "mac": "dc:a6:32:00:00:04"})]
    assert offered(heard("attic", "192.168.1.91", SERIAL_3)) == [], "it has all of it"
    assert offered(heard("attic", "192.168.1.91", b"\x08serial=7")) == [], "it is not a node"


def test_nothing_is_offered_that_is_another_nodes_or_that_two_could_be() -> None:
    stolen = card("pi4", "192.168.1.24", FreshCard("home", "pi4", serial="10000000abcdef03"))
    assert offered(stolen) == []
    twins = [card(name, f"192.168.1.{last}", FreshCard("home", "pi4", serial=f"{last}")) for name, last in
             (("pi4", 24), ("pi4-2", 25))]  # fmt: skip
    assert offered(*twins) == []
    another = tuple(replace(node, serial="99") if node.name == "pi4" else node for node in INVENTORY.nodes)
    inventory = replace(INVENTORY, nodes=another)
    assert offered(twins[0], inventory=inventory) == [], "another value is never written over"


def test_nobody_elses_machine_is_written_down() -> None:
    assert offered(card("pi1", "192.168.1.31", FreshCard("office", "pi1", serial="7"))) == []


def test_a_card_of_any_cluster_is_no_fresh_pi_for_a_new_one() -> None:
    services = [card("pi4", "192.168.1.24", FreshCard("home", "pi4")), heard("raspberrypi", "192.168.1.31")]
    assert [host.name for host in select_fresh_pis(merge_into_hosts(services, ()))] == ["raspberrypi"]


CABLE, WIFI = "dc:a6:32:00:00:01", "dc:a6:32:00:01:01"
FLOATING = load('[cluster]\nname = "home"\n[nodes.pi1]\n[addresses.web]\naddress = "192.168.1.200"\n', "home.toml")


def neighbours_of(macs):
    return tuple(Neighbour(ipaddress.IPv4Address(f"192.168.1.{number}"), mac) for number, mac in macs.items())


@pytest.mark.parametrize("inventory", [FLOATING, None], ids=["inventory", "no inventory"])
@pytest.mark.parametrize("announced", [(), (CABLE,), (WIFI,), (CABLE, WIFI), (WIFI, CABLE)])
def test_a_pi_with_cable_and_wifi_is_one_machine_whichever_mac_answers(announced, inventory):
    """Linux answers ARP for any of its addresses on both interfaces."""
    addresses = ("192.168.1.21", "192.168.1.121")
    services = [replace(workstation("pi1", "", mac), addresses=addresses) for mac in announced]
    services.append(replace(heard("pi1", ""), addresses=addresses))
    for macs in product((CABLE, WIFI), repeat=3):
        if inventory or macs[2] in (*announced, *macs[:2]):
            table = neighbours_of(dict(zip((21, 121, 200), macs, strict=True)))
            assert [one.host.addresses for one in found_of(*services, neighbours=table, inventory=inventory)] == [addresses]


@pytest.mark.parametrize(
    ("inventory", "addresses"), [(FLOATING, ["192.168.1.21"]), (None, ["192.168.1.200", "192.168.1.21"])]
)
def test_a_holder_that_announces_nothing_is_one_machine(inventory, addresses):
    [found] = found_of(neighbours=neighbours_of({200: CABLE, 21: CABLE}), inventory=inventory)
    assert list(found.host.addresses) == addresses


def test_a_floating_address_is_not_said_to_lack_mdns():
    hosts = merge_into_hosts([workstation("pi1", "192.168.1.21", CABLE)], neighbours_of({200: WIFI}))
    ears = (MdnsReception("eth0", Echo.HEARD),)
    scan = RawScan(hosts, ears, frozenset({"192.168.1.200"}))
    assert evaluate_scan(scan, None, None).hindrances
    assert not evaluate_scan(scan, FLOATING, None).hindrances
    evidence = Evidence(patients=[], inventory=FLOATING, network=Network(hosts, ears, scan.ssh_addresses, ()))
    assert [finding.verdict for finding in check_mdns(evidence)] == [Rating.GOOD]
