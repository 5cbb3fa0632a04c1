"""Which addresses count as those of the other Pis, as DHCP and failures change them."""

from functools import partial
from types import SimpleNamespace

from picluster.core.model.inventory import Role
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView, QuorumView
from picluster.services.firewall.node_addresses import NodeAddresses
from picluster.sites.worker import list_node_addresses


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


def test_the_first_list_follows_the_majority_at_once_although_apps_are_starting(tmp_path):
    file = tmp_path / "node-addresses"
    pi2 = NodeView("pi2", Role.MEMBER, True, NodeState.READY, "192.168.1.12:7654", 0.1)
    quorums = (QuorumView(("pi1", "pi2"), alive, 2) for alive in (("pi1",), ("pi1", "pi2")))
    snapshots = (ClusterSnapshot("home", "12:00", (pi2,), (), quorum) for quorum in quorums)

    def end(_seconds):
        agent.ended = True

    agent = SimpleNamespace(
        ended=False, get_snapshot=partial(next, snapshots), rest=lambda _seconds: None, await_start_queue=end, wait=end
    )
    list_node_addresses("pi1", tmp_path, agent, file)
    assert file.read_text() == "192.168.1.12\n"
