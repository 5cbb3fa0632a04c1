"""`new` scans until mDNS has settled."""

from dataclasses import replace
from ipaddress import IPv4Interface
from types import SimpleNamespace

import pytest

from picluster.controller.setup.questions import MAX_SCANS, propose_draft, scan_until_stable
from picluster.discovery.scan.hosts import DEFAULT_NAMES, Host


@pytest.mark.parametrize(
    ("counts", "found", "scans"),
    [([3, 3], 3, 2), ([0, 0], 0, 2), ([1, 1, 2, 3, 3], 3, 5), ([3, 4, 2, 4], 4, 4), ([2] * 9, 2, MAX_SCANS)],
)
def test_pis_that_are_still_choosing_their_names_are_found(counts, found, scans):
    left = list(counts)

    def scan():
        return tuple(Host(name, (f"192.168.1.{20 + number}",)) for number, name in enumerate(DEFAULT_NAMES[: left.pop(0)]))

    assert (len(scan_until_stable(scan)), len(counts) - len(left)) == (found, scans)


def test_a_pi_that_has_shown_only_its_ipv6_address_is_asked_again_and_never_proposed_with_that():
    others = [Host(f"raspberrypi-{number}", (f"10.0.0.{number}",), model="Raspberry Pi 5") for number in (2, 3)]
    early, late = ((*others, replace(others[0], name="raspberrypi-4", addresses=(one,))) for one in ("fd77::4", "10.0.0.4"))
    assert scan_until_stable(iter([early, early, late, late]).__next__) == late
    way = SimpleNamespace(address=IPv4Interface("10.0.0.9/24"), gateway="10.0.0.1")
    assert [node.address for node in propose_draft("home", way, early, "UTC").nodes] == ["10.0.0.2", "10.0.0.3", ""]
