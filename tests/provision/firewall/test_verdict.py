"""Which ports follow from an inventory, and which ufw rules are offered for them."""

from ipaddress import IPv4Network
from pathlib import Path

import pytest

from picluster.inventory import load
from picluster.provision.firewall.needs import NeededPort, PortQuery, Use, list_needed_ports
from picluster.provision.firewall.remote.probes import Arrival
from picluster.provision.firewall.remote.state import FirewallState
from picluster.provision.firewall.ufw import Ufw, format_rules
from picluster.provision.firewall.verdict import OwnAddress, Target, judge_incoming

HOME = IPv4Network("192.168.1.0/24")
INVENTORY = """
[cluster]
name = "home"
[network]
subnet = "192.168.1.0/24"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[addresses.web]
address = "192.168.1.60"
[volumes.diary]
nodes = ["pi1", "pi2"]
keep = "10 s"
[services.diary]
unit = "diary.service"
address = "web"
volumes = ["diary"]
[services.dns]
unit = "dnsmasq.service"
run = "everywhere"
ports = ["53/udp"]
[services.hello]
unit = "hello.service"
run = "everywhere"
ports = ["7651"]
[sites]
address = "door"
[addresses.door]
address = "192.168.1.61"
[sites.hello]
service = "hello"
"""
REPLICATOR = NeededPort(7655, "tcp", "replicator", Use.REQUIRED)
DNS = NeededPort(53, "udp", "dns", Use.CLIENTS)
ALLOW_REPLICATOR = "ufw allow proto tcp from 192.168.1.0/24 to any port 7655 comment picluster"
ALLOW_DNS = "ufw allow proto udp from 192.168.1.0/24 to any port 53 comment picluster"
OWN, FLOATING = "192.168.1.23", "192.168.1.60"
FLOATING_DNS = NeededPort(53, "udp", "dns", Use.CLIENTS, at=FLOATING)
ALLOW_FLOATING_DNS = ALLOW_DNS.replace("to any", f"to {FLOATING}")


def list_uses(more, node="pi3"):
    inventory = load(INVENTORY + more, "home.toml")
    ports = list_needed_ports(PortQuery(Path("/nowhere/home.toml"), inventory, inventory.node(node)))
    return {(f"{port.numbers}/{port.protocol}", port.use) for port in ports}


@pytest.mark.parametrize(
    ("more", "node", "added"),
    [
        ('[backup]\nto = "pi3"', "pi3", {("22/tcp", Use.REQUIRED)}),
        ('[backup]\nto = "pi3"', "pi1", {("7657/tcp", Use.PEERS)}),
        ('[services.jobs]\nunit = "slurmd.service"\nrun = "everywhere"', "pi3", {("32768:60999/tcp", Use.PEERS)}),
        ('[services.dhcp]\nunit = "dhcp.service"\naddress = "web"\nports = ["67/udp"]', "pi1", {("67/udp", Use.ANYONE)}),
        ('[services.wiki]\nimage = "docker.io/library/wiki:1"\naddress = "web"\nports = ["8080:80"]', "pi1", set()),
    ],
)
def test_ports_follow_from_the_inventory(more, node, added):
    assert list_uses(more, node) - list_uses("", node) == added


def test_a_port_is_needed_at_the_address_that_its_callers_use():
    more = (
        '[sites.diary]\nservice = "diary"\nport = 81\n[services.mqtt]\nunit = "m.service"\naddress = "web"\nports = ["1883"]'
    )
    inventory = load(INVENTORY + more, "home.toml")
    ports = list_needed_ports(PortQuery(Path("/nowhere/home.toml"), inventory, inventory.node("pi1")))
    floating = {port.number: port.at for port in ports if port.at}
    assert floating == {80: "192.168.1.61", 443: "192.168.1.61", 81: FLOATING, 1883: FLOATING}


def test_a_voter_needs_the_replicator_and_a_backend_its_port():
    assert {port for port, use in list_uses("") if use is Use.REQUIRED} == {"7651/tcp", "7655/tcp"}


def rule(action, protocol, ports, source="0.0.0.0/0", end="in", to="0.0.0.0/0"):
    return f"{action} {protocol} {ports} {to} any {source} {end}"


@pytest.mark.parametrize(
    ("port", "rules", "has_passed", "offered"),
    [
        (REPLICATOR, [rule("allow", "tcp", "22", end="OpenSSH - in")], False, [(ALLOW_REPLICATOR,)]),
        (REPLICATOR, [], True, []),
        (REPLICATOR, [], None, [(ALLOW_REPLICATOR,)]),
        (REPLICATOR, [rule("allow", "tcp", "80,7650:7658", str(HOME), "in comment=70")], None, []),
        (REPLICATOR, [rule("allow_log", "any", "any", "192.168.1.21")], None, []),
        (REPLICATOR, [rule("allow", "any", "any", end="in_tailscale0")], None, [(ALLOW_REPLICATOR,)]),
        (
            REPLICATOR,
            [rule("route:allow", "any", "any"), rule("allow", "any", "any", end="out")],
            None,
            [(ALLOW_REPLICATOR,)],
        ),
        (REPLICATOR, [rule("allow", "tcp", "7655", "192.168.1.22")], False, [(ALLOW_REPLICATOR,)]),
        (REPLICATOR, [rule("deny", "any", "7655")], False, [(ALLOW_REPLICATOR.replace("allow", "prepend allow"),)]),
        (REPLICATOR, [rule("allow", "tcp", "7655")], False, [()]),  # another firewall
        (DNS, [], None, [(ALLOW_DNS,)]),
        (DNS, [rule("deny", "any", "53")], False, []),
        (DNS, [rule("allow", "udp", "53", "192.168.1.5")], False, []),
        (DNS, [rule("allow", "any", "any", "192.168.1.21")], None, [(ALLOW_DNS,)]),
        (DNS, [rule("allow", "udp", "53", to=OWN)], None, []),
        (DNS, [rule("allow", "udp", "53", to=FLOATING)], False, [(ALLOW_DNS,)]),
        (REPLICATOR, [rule("allow", "tcp", "7655", to=OWN)], None, []),
        (REPLICATOR, [rule("deny", "any", "any", to=FLOATING), rule("allow", "tcp", "7655")], None, []),
        (FLOATING_DNS, [], False, [(ALLOW_DNS,)]),
        (FLOATING_DNS, [rule("allow", "udp", "53", to=OWN)], None, [(ALLOW_FLOATING_DNS,)]),
        (FLOATING_DNS, [rule("allow", "udp", "53", to=OWN)], True, [(ALLOW_FLOATING_DNS,)]),
        (FLOATING_DNS, [rule("deny", "udp", "53", to=OWN)], False, [(ALLOW_FLOATING_DNS,)]),
        (FLOATING_DNS, [rule("allow", "udp", "53", to=FLOATING)], False, []),
        (FLOATING_DNS, [rule("deny", "udp", "53", to=FLOATING), rule("allow", "udp", "53")], True, []),
        (FLOATING_DNS, [rule("allow", "udp", "53", to=str(HOME))], True, []),
        (FLOATING_DNS, [rule("allow", "udp", "53", to=str(HOME))], False, [()]),  # another firewall
    ],
)
def test_which_rules_are_offered(port, rules, has_passed, offered):
    """`has_passed` is None without a probe."""
    firewall = FirewallState(filters=True, ufw=Ufw(tuple(rules)))
    target = Target("pi3", OwnAddress("192.168.1.23", "eth0", HOME), firewall, (port,), {"pi1": "192.168.1.21"})
    arrivals = [] if has_passed is None else [Arrival(0, port.protocol, port.number, "192.168.1.21", has_passed)]
    assert [blockage.rules for blockage in judge_incoming(target, {"pi1": arrivals})] == offered


WIKI = '[services.wiki]\nimage = "docker.io/library/wiki:1"\naddress = "web"\n'
FOR_HOME = rule("allow", "udp", "53", str(HOME))
FOR_CONTAINERS = rule("allow", "udp", "53", end="in_podman+")
ALLOW_CONTAINERS = "ufw allow in on podman+ proto udp from any to any port 53 comment picluster"


@pytest.mark.parametrize(
    ("more", "rules", "offered"),
    [
        (WIKI, [], [ALLOW_DNS, ALLOW_CONTAINERS]),
        (WIKI, [FOR_HOME], [ALLOW_CONTAINERS]),  # an earlier release offered only that
        (WIKI, [rule("allow", "udp", "53", "192.168.1.22")], [ALLOW_CONTAINERS]),  # the containers of pi2 get in
        (WIKI, [FOR_CONTAINERS], [ALLOW_DNS]),
        (WIKI, [FOR_HOME, FOR_CONTAINERS], []),
        (WIKI, [FOR_HOME, rule("allow", "any", "any", "10.88.0.0/16", "in_podman0")], []),
        (WIKI, [FOR_HOME, rule("deny", "any", "53", end="in_podman+")], []),
        (WIKI, [rule("allow", "udp", "53")], []),
        (WIKI, [rule("allow", "udp", "53", "192.168.1.5")], []),
        (WIKI, [rule("deny", "any", "53")], []),
        (f'{WIKI}network = "host"', [], [ALLOW_DNS]),
        ("", [], [ALLOW_DNS]),
    ],
)
def test_a_nodes_own_containers_reach_what_those_of_other_nodes_reach(more, rules, offered):
    inventory = load(INVENTORY + more, "home.toml")
    needed = list_needed_ports(PortQuery(Path("/nowhere/home.toml"), inventory, inventory.node("pi1")))
    ports = tuple(port for port in needed if port.number == 53)
    firewall = FirewallState(filters=True, ufw=Ufw(tuple(rules)))
    target = Target("pi1", OwnAddress("192.168.1.21", "eth0", HOME), firewall, ports, {"pi2": "192.168.1.22"})
    blockages = list(judge_incoming(target, {}))
    assert [rule for blockage in blockages for rule in blockage.rules] == offered
    assert ["for its own containers" in one.describe() for one in blockages] == [one == ALLOW_CONTAINERS for one in offered]


def test_a_rule_has_no_more_ports_than_ufw_accepts():
    ports = [NeededPort(number, "tcp", "", Use.CLIENTS) for number in range(1, 15)]
    first, second = format_rules("allow", HOME, [*ports, NeededPort(99, "tcp", "", Use.PEERS, first=90)])
    assert " port 1,2,3,4,5,6,7,8,9,10,11,12,13,14 " in first
    assert " port 90:99 " in second
