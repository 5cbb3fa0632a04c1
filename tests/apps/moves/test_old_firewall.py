"""Real firewalls on an old Pi. The kernel says who gets through, and their listing has to lead to a question then."""

import shutil

import pytest

from picluster.apps.moves.old_firewall import LIST_RULES, OldFirewall, Target
from tests.services.old_addresses.test_packet_rules import APPS, House

pytestmark = pytest.mark.needs("root", "nft", "iptables", "ip")

HOME = "192.168.1.0/24"
PORTS = {"host": (53, Target("tcp", {53}, False)), "published": (1883, Target("tcp", {1883}, True))}
DOCKER = """iptables -P FORWARD DROP; iptables -N DOCKER-USER; iptables -N DOCKER; iptables -N DOCKER-ISOLATION-STAGE-2
iptables -A FORWARD -j DOCKER-USER; iptables -A FORWARD -i docker0 -j DOCKER-ISOLATION-STAGE-2
iptables -A FORWARD -i podman0 -j ACCEPT; iptables -A FORWARD -o podman0 -j DOCKER
iptables -A DOCKER -p tcp --dport 1883 -j ACCEPT; iptables -A DOCKER -j DROP
iptables -A DOCKER-ISOLATION-STAGE-2 -j DROP; iptables -t raw -A PREROUTING -d 172.17.0.2 ! -i docker0 -j DROP
"""
UFW = """iptables -P INPUT DROP; iptables -N ufw-before-input; iptables -N ufw-user-input; iptables -N ufw-not-local
iptables -A INPUT -j ufw-before-input; iptables -A ufw-before-input -i lo -j ACCEPT
iptables -A ufw-before-input -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
iptables -A ufw-before-input -m conntrack --ctstate INVALID -j DROP; iptables -A ufw-before-input -p icmp -j ACCEPT
iptables -A ufw-before-input -j ufw-not-local; iptables -A ufw-before-input -j ufw-user-input
iptables -A ufw-not-local -m addrtype --dst-type LOCAL -j RETURN; iptables -A ufw-not-local -j DROP
iptables -A FORWARD -j REJECT
"""
BAN = """iptables -N f2b-jail; iptables -A f2b-jail ! -s {home} -j REJECT
iptables -I {chain} -p tcp -m multiport --dports {ports} -j f2b-jail"""


def nft(hook, rules, more="", table="inet own"):
    return f"nft 'table {table} {{ {more} chain {hook} {{ type filter hook {hook} priority 0; {rules}; }}; }}'"


FIREWALLS = {
    "none": (":", ""),
    "Docker alone": (DOCKER, ""),
    "Docker and a limit": (f"{DOCKER}iptables -I DOCKER-USER -i eth0 ! -s {HOME} -j DROP", "published"),
    "Docker and an exception": (
        f"{DOCKER}iptables -I DOCKER-USER -i eth0 -j DROP; iptables -I DOCKER-USER -s {HOME} -j RETURN",
        "published",
    ),
    "Docker and a limit for another port": (f"{DOCKER}iptables -I DOCKER-USER -p tcp --dport 443 -j DROP", ""),
    "ufw with an open port": (f"{DOCKER}{UFW}iptables -A ufw-user-input -p tcp --dport 53 -j ACCEPT", ""),
    "ufw for the home": (f"{DOCKER}{UFW}iptables -A ufw-user-input -s {HOME} -p tcp --dport 53 -j ACCEPT", "host"),
    "ufw with the other protocol": (f"{DOCKER}{UFW}iptables -A ufw-user-input -p udp --dport 53 -j ACCEPT", "host"),
    "fail2ban for SSH": (BAN.format(home=HOME, chain="INPUT", ports="22"), ""),
    "fail2ban for the app": (BAN.format(home=HOME, chain="FORWARD", ports="80,1880:1890"), "published"),
    "all ports but one": ("iptables -A INPUT -p tcp ! --dport 22 -j DROP", "host"),
    "the raw table": (f"iptables -t raw -A PREROUTING -i eth0 ! -s {HOME} -j DROP", "host published"),
    "Debian's empty file": (nft("input", "policy accept"), ""),
    "nft with an open port": (
        nft("input", "policy drop; ct state vmap { invalid : drop, established : accept }; tcp dport { 22, 53 } accept"),
        "",
    ),
    "nft for the home": (nft("input", f"policy drop; iif lo accept; ip saddr {HOME} accept"), "host"),
    "nft with a set": (
        nft("forward", "ip saddr @far drop", "set far { type ipv4_addr; elements = { 203.0.113.2 }; };"),
        "published",
    ),
    "nft with a map": (
        nft("input", "iifname vmap { eth0 : jump lan }", f"chain lan {{ ip saddr != {HOME} reject; }};"),
        "host",
    ),
    "nft for what is translated": (nft("forward", "ct state established accept; ct status dnat accept; reject"), ""),
    "nft in a table of iptables": (DOCKER + nft("input", f"ip saddr != {HOME} drop", table="ip filter"), "host"),
    "nft for all ports but one": (nft("input", "tcp dport != 22 drop"), "host"),
    "nft for IPv6": (nft("input", "ip6 saddr != fe80::/10 drop"), ""),
}
if shutil.which("iptables-legacy"):
    FIREWALLS["the legacy tables"] = (f"iptables-legacy -A INPUT ! -s {HOME} -j DROP", "host")


@pytest.mark.slow
def test_the_owner_is_asked_exactly_where_a_sender_is_dropped(tmp_path):
    with House(tmp_path) as house:
        house.place("", "pi1")
        house.run("router", "nft flush ruleset")
        own_rules = house.run("pi1", "nft list ruleset")
        for name, (commands, guarded) in FIREWALLS.items():
            house.run("pi1", f"nft 'flush ruleset; {own_rules}'; {commands}")
            firewall = OldFirewall(house.run("pi1", LIST_RULES))
            for kind, (port, target) in PORTS.items():
                house.patience_s = 0.1 if kind in guarded else 5
                is_reached = house.reaches("visitor", APPS["host" if kind == "host" else "bridged"], port)
                assert is_reached == (kind not in guarded), f"the kernel: {name}, {kind}"
                assert bool(firewall.list_limits(target)) == (kind in guarded), (name, kind, firewall.list_limits(target))
