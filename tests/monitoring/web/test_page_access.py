"""At which of its addresses a node shows the status page: `networks` of `[http]`."""

from ipaddress import ip_network

import pytest

from picluster.monitoring.web.page_access import is_served_at


@pytest.mark.parametrize(
    ("address", "networks", "is_served"),
    [
        ("203.0.113.5", "", True),
        ("192.0.2.127", "192.0.2.0/25", True),
        ("192.0.2.128", "192.0.2.0/25", False),
        ("203.0.113.5", "192.0.2.0/25 203.0.113.0/24", True),
        ("::ffff:192.0.2.1", "192.0.2.0/25", True),
        ("::ffff:203.0.113.5", "192.0.2.0/25", False),
        ("2001:db8::1", "192.0.2.0/25", False),
        ("fe80::1%eth0", "fe80::/10", True),
    ],
)
def test_only_addresses_in_the_networks_are_served(address, networks, is_served):
    assert is_served_at(address, [ip_network(network) for network in networks.split()]) is is_served
