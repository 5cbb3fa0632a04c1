"""Which addresses count as those of the other Pis, as DHCP and failures change them."""

from picluster.core.model.inventory import Role
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView, QuorumView
from picluster.services.firewall.node_addresses import NodeAddresses


def observe(addresses, now_s, endpoint="", heard_s=None):
    nodes = (
        NodeView("pi1", Role.MEMBER, True, NodeState.READY, "192.168.1.11:7654", 0.0),
        NodeView("pi2", Role.MEMBER, True, NodeState.READY, endpoint, heard_s),
        NodeView("laptop", Role.WITNESS, True, NodeState.READY, "192.168.1.50:7654", 0.0),
    )
    return addresses.observe(now_s, ClusterSnapshot("home", "12:00", nodes, (), QuorumView((), (), 1)), "pi1").split()


def test_an_address_counts_for_ten_minutes_after_a_pi_was_heard_at_it():
    addresses = NodeAddresses(0, ["192.168.1.12"])
    assert observe(addresses, 1) == ["192.168.1.12"]
    assert observe(addresses, 10, "192.168.1.13:7654", 0.1) == ["192.168.1.12", "192.168.1.13"]
    assert observe(addresses, 605, "192.168.1.13:7654", 595.0) == ["192.168.1.13"]
    assert observe(addresses, 615, "192.168.1.13:7654", 605.0) == []
    assert observe(addresses, 620, "[fe80::2%eth0]:7654", 0.1) == ["fe80:0000:0000:0000:0000:0000:0000:0002"]
