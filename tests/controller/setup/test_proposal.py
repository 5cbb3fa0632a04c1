"""`new` scans until mDNS has settled."""

import pytest

from picluster.controller.setup.proposal import MOST_SCANS, settled_hosts
from picluster.discovery.scan.hosts import DEFAULT_NAMES, Host


@pytest.mark.parametrize(
    ("counts", "found", "scans"),
    [([3, 3], 3, 2), ([0, 0], 0, 2), ([1, 1, 2, 3, 3], 3, 5), ([3, 4, 2, 4], 4, 4), ([2] * 9, 2, MOST_SCANS)],
)
def test_pis_that_are_still_choosing_their_names_are_found(counts, found, scans):
    left = list(counts)

    def scan():
        return tuple(Host(name, (f"192.168.1.{20 + number}",)) for number, name in enumerate(DEFAULT_NAMES[: left.pop(0)]))

    assert (len(settled_hosts(scan)), len(counts) - len(left)) == (found, scans)
