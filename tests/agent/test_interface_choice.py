"""Which interface a floating address goes on, on boards of different makes, and what a node says that cannot hold one."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address, ip_interface

import pytest

from picluster.agent.interface_choice import InterfaceChoice, choose_interface, find_address_outside_subnet
from picluster.core.conditions.reasons import describe_reasons
from picluster.core.interfaces import LinkChanged
from picluster.core.model.events import EventKind, Severity
from picluster.core.model.inventory import AUTO, FloatingAddress
from picluster.core.model.local_network import NetworkInterface
from picluster.core.model.messages import Heartbeat
from tests.agent.support.workbench import TWO_ADDRESSES, Bench, inventory

WEB = FloatingAddress("web", ip_address("10.77.0.100"), AUTO, ())
WEB6 = FloatingAddress("web6", ip_address("2001:db8::100"), AUTO, ())
OWN = "10.77.0.11/24"
DOCKER = NetworkInterface("docker0", up=True, addresses=(ip_interface("172.17.0.1/16"),))


def link(name: str, *addresses: str, up: bool = True) -> NetworkInterface:
    return NetworkInterface(name, up, tuple(map(ip_interface, addresses)))


def chosen(wanted: str, *links: NetworkInterface, floating: FloatingAddress = WEB) -> InterfaceChoice:
    return choose_interface(
        floating, wanted, (link("lo", "127.0.0.1/8", "::1/128"), *links, DOCKER), (WEB.address, WEB6.address)
    )


@pytest.mark.parametrize("wanted", [AUTO, "eth0"])
@pytest.mark.parametrize("name", ["eth0", "end0", "wlan0", "br0"])
def test_it_goes_where_the_own_address_is(wanted: str, name: str) -> None:
    assert chosen(wanted, link(name, OWN)) == InterfaceChoice(name)


@pytest.mark.parametrize("wanted", [AUTO, "eth0"])
def test_it_follows_the_own_address_onto_a_bridge(wanted: str) -> None:
    assert chosen(wanted, link("eth0"), link("br0", OWN)) == InterfaceChoice("br0")


def test_an_interface_that_is_named_and_there_is_taken() -> None:
    assert chosen("wlan0", link("eth0", OWN), link("wlan0", "10.77.0.12/24")) == InterfaceChoice("wlan0")
    assert chosen("eth0", link("eth0", "192.168.1.2/24"), link("wlan0", OWN)) == InterfaceChoice("eth0"), (
        "in whatever subnet"
    )


def test_a_socket_without_a_cable_is_none_where_there_is_wifi() -> None:
    assert chosen("eth0", link("eth0", OWN, up=False), link("wlan0", "10.77.0.12/24")) == InterfaceChoice("wlan0")


def test_of_two_in_the_subnet_the_cable_is_taken() -> None:
    assert chosen(AUTO, link("wlan0", "10.77.0.12/24"), link("enx0011", OWN)) == InterfaceChoice("enx0011")


def test_without_an_address_in_the_subnet_the_reason_is_told() -> None:
    assert chosen(AUTO, link("eth0", "169.254.7.7/16")).problem.endswith("in the subnet of 10.77.0.100")
    assert chosen("eth0", link("eth0")) == InterfaceChoice("eth0", "eth0 has no IPv4 address of its own")
    assert chosen("eth0", link("eth0", "10.77.0.100/32")).problem, "another floating address is no own one"
    assert chosen(AUTO, link("eth0", OWN, up=False)) == InterfaceChoice("eth0", "eth0 has no link")


def test_an_ipv6_address_needs_no_subnet_of_the_own_one() -> None:
    assert chosen(AUTO, link("end0", OWN, "fe80::1/64", "2001:db8::7/128"), floating=WEB6) == InterfaceChoice("end0")
    assert chosen(AUTO, link("end0", OWN, "fe80::1/64"), floating=WEB6).problem


def test_an_address_outside_all_subnets_goes_on_eth0() -> None:
    assert chosen(AUTO, link("eth0", "192.168.1.2/24")) == InterfaceChoice("eth0")


# ── the agent ───────────────────────────────────────────────────────────────────────────────────────────────────────────


def said(bench: Bench) -> Heartbeat:
    """The agent's latest heartbeat, as a peer has it."""
    heartbeat = bench.puppets["pi2"].messenger.links["pi1"].heartbeat
    assert heartbeat is not None
    return heartbeat


def test_the_nodes_own_key_goes_first() -> None:
    text = 'interface = "{}"\n'
    newer = inventory(more=text.format("end0") + TWO_ADDRESSES + text.format("wlan0"))
    web, dns = newer.configuration.addresses
    assert [newer.interface("pi3", one) for one in (web, dns)] == ["end0", "end0"]
    assert [newer.interface("pi1", one) for one in (web, dns)] == [AUTO, "wlan0"]


def test_an_address_that_is_held_follows_onto_a_bridge_and_is_announced_there() -> None:
    bench = Bench().holding()
    bench.keeper.links = (link("eth0"), link("br0", OWN))
    bench.keeper.changed = True
    bench.step()
    assert bench.agent.placement.get_floating_address("web").interface == "br0"
    bench.step()
    assert bench.actions("hold", "announce")[:2] == [("hold", "web"), ("announce", "web")]
    assert not bench.told(EventKind.RESTORED)
    bench.run(1_000)
    assert bench.keeper.held == {"web"}


def test_a_holder_without_its_own_address_for_a_moment_keeps_the_lease() -> None:
    bench = Bench().holding()
    bench.keeper.links = (link("eth0"),)
    bench.keeper.changed = True
    bench.step()
    bench.run(400)
    bench.keeper.links = (link("br0", OWN),)
    bench.run(500)
    assert bench.keeper.held == {"web"}
    assert bench.agent.placement.get_floating_address("web").interface == "br0"


def test_a_standby_that_could_not_hold_says_so_beforehand_and_is_no_candidate() -> None:
    bench = Bench()
    bench.keeper.links = (link("eth0"), DOCKER)
    bench.ready()
    bench.run(1_000)
    assert bench.keeper.held == set()
    assert not bench.actions("hold", "hold refused")
    assert not said(bench).fit
    assert "in the subnet of 10.77.0.100" in describe_reasons(said(bench).reasons)
    [unfit] = bench.told(EventKind.FITNESS)
    assert unfit.severity is Severity.BAD
    bench.keeper.links = (link("eth0", OWN),)
    bench.run(2_000)
    assert said(bench).fit
    assert bench.keeper.held == {"web"}


def test_a_node_that_cannot_hold_one_address_holds_the_others() -> None:
    bench = Bench('[addresses.web6]\naddress = "2001:db8::100"\n').ready()
    bench.run(2_000)
    assert bench.keeper.held == {"web"}
    assert said(bench).fit
    assert said(bench).unable == {"web6"}
    view = bench.puppets["pi2"].messenger.build_peer_views(bench.clock.ns)["pi1"]
    assert view.unable == {"web6"}


def test_a_link_that_fails_costs_only_what_it_carries() -> None:
    bench = Bench('[addresses.radio]\naddress = "10.78.0.102"\n')
    bench.keeper.links = (link("eth0", OWN), link("wlan0", "10.78.0.11/24"))
    bench.holding()
    bench.observe(LinkChanged("wlan0", up=False))
    assert bench.keeper.held == {"web"}
    bench.run(1_000)
    assert bench.keeper.held == {"web"}
    bench.observe(LinkChanged("wlan0", up=True))
    bench.run(2_000)
    assert bench.keeper.held == {"web", "radio"}


def test_a_holder_gives_up_a_dead_link_also_if_no_event_has_told_of_it():
    bench = Bench().holding()
    bench.keeper.links = (link("eth0", OWN, up=False),)
    bench.keeper.changed = True
    bench.run(1_000)
    assert (bench.keeper.held, describe_reasons(said(bench).reasons)) == (set(), "eth0 has no link")


def test_a_standby_whose_link_is_dead_takes_its_other_one():
    bench = Bench()
    bench.keeper.links = (link("eth0", OWN, up=False), link("wlan0", "10.77.0.21/24"))
    bench.holding()
    assert bench.agent.placement.get_floating_address("web").interface == "wlan0"


def test_an_interface_that_is_missing_here_is_told_once() -> None:
    bench = Bench('[network]\ninterface = "eth7"\n').ready()
    bench.run(2_000)
    assert bench.keeper.held == {"web"}
    [told] = bench.told(EventKind.FITNESS)
    assert "web uses eth0 here: the configured eth7" in told.text
    assert told.text in bench.agent.build_snapshot("12:00").notices


ON_WIFI = "pi1 is on Wi-Fi (wlan0) instead of Ethernet (eth0)"


def on_wifi(more=""):
    bench = Bench(more)
    bench.keeper.links = (link("eth0", OWN, up=False), link("wlan0", "10.77.0.21/24"))
    return bench.holding()


@pytest.mark.parametrize("more", ["", '[network]\ninterface = "eth0"\n'])
def test_a_held_address_returns_to_the_cable_once_that_has_stopped_flapping(more):
    bench = on_wifi(more)
    for _ in range(2):
        bench.observe(LinkChanged("eth0", up=True))
        bench.run(7_000)
        bench.observe(LinkChanged("eth0", up=False))
    assert bench.agent.placement.get_floating_address("web").interface == "wlan0"
    assert ON_WIFI in bench.agent.build_snapshot("").notices
    bench.observe(LinkChanged("eth0", up=True))
    bench.run(12_000)
    assert bench.agent.placement.get_floating_address("web").interface == "eth0"
    assert not bench.agent.build_snapshot("").notices
    assert not bench.actions("let_go")


def test_wifi_is_no_fault():
    bench = on_wifi()
    assert bench.agent.build_snapshot("").nodes[0].note == ""
    assert f"pi1 {describe_reasons(said(bench).reasons)}" == ON_WIFI


def test_wifi_that_the_inventory_names_is_no_fallback():
    assert not on_wifi('[network]\ninterface = "wlan0"\n').agent.build_snapshot("").notices


@pytest.mark.parametrize(("interface", "notices"), [(None, (ON_WIFI,)), ("wlan0", ())])
def test_a_node_that_may_hold_no_address_says_that_it_is_on_wifi(interface, notices):
    bench = Bench()
    bench.keeper.links = (link("eth0", OWN, up=False), link("wlan0", "10.77.0.21/24"))
    home = inventory()
    nodes = tuple(replace(node, interface=interface) for node in home.nodes)
    [web] = home.configuration.addresses
    configuration = replace(home.configuration, addresses=(replace(web, candidates=web.candidates[1:]),))
    bench.agent.placement.use_inventory(replace(home, nodes=nodes, configuration=configuration))
    bench.run(1_000)
    assert bench.agent.build_snapshot("").notices == notices


@pytest.mark.parametrize("others", [(), (link("wlan0", "10.77.0.21/24"),)])
def test_a_node_that_gets_a_floating_address_by_dhcp_says_so_and_goes_on(others):
    bench = Bench()
    bench.keeper.links = (link("eth0", "10.77.0.100/24"), *others)
    bench.agent.placement.clear_addresses()
    assert bench.actions("clean slate")[-1] == ("clean slate",), "the real keeper would refuse it"
    bench.ready().run(2_000)
    assert not bench.keeper.held
    assert describe_reasons(said(bench).reasons) == "eth0 uses the floating IP 10.77.0.100 as its DHCP or static address"
    bench.keeper.links = (link("eth0", OWN),)
    bench.run(3_000)
    assert bench.keeper.held == {"web"}


def test_a_reload_moves_it_to_the_interface_that_is_named_now() -> None:
    bench = Bench()
    bench.keeper.links = (link("eth0", OWN), link("wlan0", "10.77.0.12/24"))
    bench.holding()
    newer = inventory(more='[network]\ninterface = "wlan0"\n')
    bench.agent.reconfigure(replace(bench.settings, inventory=newer))
    assert bench.actions("hold", "let_go", "forget")[:1] == [("hold", "web")]
    assert bench.agent.placement.get_floating_address("web").interface == "wlan0"


def test_an_address_outside_the_subnet_is_named_although_eth0_still_carries_it() -> None:
    web = replace(WEB, interface="eth0")
    assert str(find_address_outside_subnet([web], [link("eth0", "192.168.178.11/24", "10.77.0.100/24")])) == (
        "web lies outside its network 192.168.178.0/24"
    )
    assert find_address_outside_subnet([web], [link("eth0", OWN)]) is None
    assert find_address_outside_subnet([web], [link("eth0")]) is None, "without an address of its own, it cannot tell"
    assert find_address_outside_subnet([replace(WEB6, interface="eth0")], [link("eth0", OWN, "2001:db8:1::5/128")]) is None
