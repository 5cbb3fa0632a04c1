"""What keeps mDNS from being heard is said with how that is known; mere silence is not blamed on anybody."""

from __future__ import annotations

import pytest

from picluster.core.model.local_network import Ear, Echo
from picluster.discovery.scan.hosts import Host
from picluster.discovery.scan.mdns_diagnosis import hindrances, silent_pis

WELL = (Ear("eth0", Echo.HEARD), Ear("wlan0", Echo.HEARD))
SILENT = Host("", ("192.168.1.23",), "dc:a6:32:00:00:03")
HEARD = Host("pi1", ("192.168.1.21",), "dc:a6:32:00:00:01", announced=True)
BOX = Host("", ("192.168.1.9",), "52:54:00:00:00:09")
DOOR = frozenset({"192.168.1.23", "192.168.1.9"})


@pytest.mark.parametrize(
    ("ears", "hosts", "doors", "said"),
    [
        ((), (HEARD,), (), "no interface of this machine has a carrier"),
        ((Ear("eth0", Echo.HELD, "Address already in use"),), (), (), "another program uses UDP port 5353 exclusively"),
        ((Ear("eth0", Echo.UNSENT, "Network is unreachable"),), (), (), "cannot be sent there (Network is unreachable)"),
        ((Ear("eth0", Echo.LOST),), (SILENT,), DOOR, "a query sent on eth0 was not looped back to this machine"),
        (
            WELL,
            (SILENT, BOX),
            DOOR,
            "192.168.1.23 answers ARP with a Pi's MAC and accepts SSH, but no mDNS arrives from any machine",
        ),
        (WELL, (SILENT, HEARD), DOOR, "only from other machines: avahi-daemon is stopped"),
    ],
    ids=["no interface", "port held", "no route", "firewall here", "network", "avahi there"],
)
def test_each_is_known_by_something(
    ears: tuple[Ear, ...], hosts: tuple[Host, ...], doors: frozenset[str], said: str
) -> None:
    [sentence] = hindrances(ears, hosts, doors)
    assert said in sentence


@pytest.mark.parametrize(
    ("hosts", "doors"), [((), DOOR), ((HEARD,), DOOR), ((SILENT,), frozenset()), ((BOX,), DOOR)],
    ids=["nobody is there", "a Pi is heard", "no door is open", "it is no Pi"],
)  # fmt: skip
def test_silence_alone_says_nothing(hosts: tuple[Host, ...], doors: frozenset[str]) -> None:
    assert hindrances(WELL, hosts, doors) == ()


def test_those_are_silent_that_only_the_neighbour_table_knows() -> None:
    assert silent_pis([SILENT, HEARD, BOX]) == ("192.168.1.23",)
