"""A home whose DNS the cluster serves: who else is asked."""

from dataclasses import replace

import pytest

from picluster.core.vitals import Rating
from picluster.monitoring.doctor.checks import run_checks
from tests.monitoring.doctor.scene import FLOATING, HEALTHY, INVENTORY, mac, spoiled

NAMES = ("DNS by IPv6", "DNS of the nodes")


def found(inventory=INVENTORY, **signs):
    """What both checks say where pi2 has these signs."""
    evidence = spoiled("pi2", lambda one: replace(one, signs=replace(one.signs, **signs)))
    checks = {one.check.name: one.findings for one in run_checks(replace(evidence, inventory=inventory))}
    return [finding for name in NAMES for finding in checks.get(name, ())]


@pytest.mark.parametrize(
    ("signs", "said"),
    [
        (
            {"dns_by_ipv6": "IP6.DNS[1]:fe80::1\n\nIP6.DNS[1]:fe80::1\n"},
            "your router announces itself as an IPv6 DNS server (fe80::1, ",
        ),
        ({"dns_by_ipv6": "IP6.DNS[1]:2001:db8::53"}, "a router or a setting lists as an IPv6 DNS server (2001:db8::53, "),
        (
            {"resolver": "nameserver 192.168.1.1\nnameserver fe80::1%eth0", "dns_by_ipv6": None},
            "itself as an IPv6 DNS server (fe80::1, ",
        ),
    ],
)
def test_another_server_by_ipv6_is_named_with_its_fix(signs, said):
    finding, *_ = found(**signs)
    assert finding.verdict is Rating.WARNING
    assert said in finding.seen
    assert "seen by pi2" in finding.seen
    assert "In your router, turn off" in finding.fix


def test_a_server_that_a_node_has_by_its_own_settings_was_not_announced():
    """NetworkManager tells the two apart, /etc/resolv.conf does not."""
    assert [one.verdict for one in found(resolver="nameserver 2620:fe::fe")] == [Rating.GOOD] * 2


@pytest.mark.parametrize(
    ("resolver", "stuck"),
    [
        (f"search lan\nnameserver {FLOATING}", True),
        (f"nameserver {FLOATING}\nnameserver 127.0.0.1", True),
        (f"nameserver {FLOATING}\nnameserver 9.9.9.9", False),
        ("nameserver 127.0.0.53", False),
        ("nameserver\nnameserver router\n", False),
    ],
)
def test_a_node_that_asks_only_the_cluster_is_named(resolver, stuck):
    findings = [one for one in found(resolver=resolver) if "IPv6" not in one.seen]
    assert [(one.verdict, one.about) for one in findings] == {
        True: [(Rating.WARNING, "pi2")],
        False: [(Rating.GOOD, "")],
    }[stuck]


def test_without_a_dns_service_nothing_is_said():
    assert found(replace(INVENTORY, services=()), resolver=f"nameserver {FLOATING}", dns_by_ipv6="IP6.DNS[1]:fe80::1") == []


def asked(**macs):
    """What is said of the devices that asked each node."""
    listed = [
        replace(one, signs=replace(one.signs, dns_devices=macs.get(one.node, "elements = { }"))) for one in HEALTHY.patients
    ]
    checks = {one.check.name: one.findings for one in run_checks(replace(HEALTHY, patients=listed))}
    return [(one.seen, bool(one.fix)) for one in checks.get("DNS devices", ())]


def test_devices_are_counted_once_and_nodes_are_none():
    """Some asked two nodes, since the address has moved."""
    phone, lamp = "52:54:00:00:00:66 timeout 1d expires 23h59m", "52:54:00:00:00:67 timeout 1d expires 2h"
    assert asked(pi1=f"{{ {phone} }}", pi2=f"{{ {phone}, {lamp}, {mac('pi3')} timeout 1d }}") == [
        (f"{FLOATING} serves 2 devices", False)
    ]
    assert asked(pi1=mac("pi2")) == [(f"no device has queried {FLOATING} in the last day", True)]
    assert asked(pi1=None, pi2=None, pi3=None) == []
