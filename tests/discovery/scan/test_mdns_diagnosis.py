"""What keeps mDNS from being heard is said with how that is known; mere silence is not blamed on anybody."""

from __future__ import annotations

import pytest

from picluster.core.model.local_network import Echo, MdnsReception
from picluster.discovery.scan.hosts import Host
from picluster.discovery.scan.mdns_diagnosis import diagnose_mdns, find_unannounced_pis

WELL = (MdnsReception("eth0", Echo.HEARD), MdnsReception("wlan0", Echo.HEARD))
SILENT = Host("", ("192.168.1.23",), "dc:a6:32:00:00:03")
HEARD = Host("pi1", ("192.168.1.21",), "dc:a6:32:00:00:01", announced=True)
BOX = Host("", ("192.168.1.9",), "52:54:00:00:00:09")
DOOR = frozenset({"192.168.1.23", "192.168.1.9"})


@pytest.mark.parametrize(
    ("ears", "hosts", "doors", "said"),
    [
        ((), (HEARD,), (), "no interface on this machine has a link"),
        (
            (MdnsReception("eth0", Echo.HELD, "Address already in use"),),
            (),
            (),
            "another program has exclusive use of UDP port 5353",
        ),
        (
            (MdnsReception("eth0", Echo.UNSENT, "Network is unreachable"),),
            (),
            (),
            "sending a query to 224.0.0.251 failed (Network is unreachable)",
        ),
        ((MdnsReception("eth0", Echo.LOST),), (SILENT,), DOOR, "a query sent on eth0 was not looped back to this machine"),
        (
            WELL,
            (SILENT, BOX),
            DOOR,
            "192.168.1.23 answers ARP with a Pi's MAC and accepts SSH, but no mDNS arrives from any other machine",
        ),
        (WELL, (SILENT, HEARD), DOOR, "only from other machines: avahi-daemon is stopped"),
    ],
    ids=["no interface", "port held", "no route", "firewall here", "network", "avahi there"],
)
def test_each_is_known_by_something(
    ears: tuple[MdnsReception, ...], hosts: tuple[Host, ...], doors: frozenset[str], said: str
) -> None:
    [sentence] = diagnose_mdns(ears, hosts, doors)
    assert said in sentence


@pytest.mark.parametrize(
    ("hosts", "doors"), [((), DOOR), ((HEARD,), DOOR), ((SILENT,), frozenset()), ((BOX,), DOOR)],
    ids=["nobody is there", "a Pi is heard", "no door is open", "it is no Pi"],
)  # fmt: skip
def test_silence_alone_says_nothing(hosts: tuple[Host, ...], doors: frozenset[str]) -> None:
    assert diagnose_mdns(WELL, hosts, doors) == ()


def test_those_are_silent_that_only_the_neighbour_table_knows() -> None:
    assert find_unannounced_pis([SILENT, HEARD, BOX]) == ("192.168.1.23",)
