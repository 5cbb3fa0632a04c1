"""When a node can be spared for an update, and when the cluster has recovered."""

from dataclasses import replace

import pytest

from picluster.core.model.inventory import Role
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import (
    ClusterSnapshot,
    FloatingView,
    NodeState,
    NodeView,
    QuorumView,
    ServiceNodeView,
    ServiceView,
)
from picluster.core.model.vitals import Vitals
from picluster.dashboard.commands.status import describe_waiting_updates
from picluster.inventory import load
from picluster.power.update_readiness import (
    explain_why_node_is_needed,
    list_services_bound_to,
    list_unchecked_services,
    list_unsettled_problems,
)
from tests.support.notes import reasons_in

NAMES = ("pi1", "pi2", "pi3")
INVENTORY = load(
    """
cluster.name = "home"
nodes = { pi1 = {}, pi2 = {}, pi3 = {} }
addresses = { dns.address = "192.0.2.53", broker.address = "192.0.2.54", zigbee.address = "192.0.2.55" }
volumes = { broker = { nodes = ["pi1", "pi2"], keep = "10 s" } }
[services]
dns = { unit = "dnsmasq", address = "dns", run = "everywhere", check = { dns = "dns.lan" } }
broker = { unit = "mosquitto", address = "broker", volumes = ["broker"] }
zigbee = { unit = "zigbee", address = "zigbee", devices = ["/dev/ttyUSB0"] }
""",
    "home.toml",
)
RUNNING, STOPPED = (ServiceState.RUNNING, ""), (ServiceState.STOPPED, "")
NO_STICK = (ServiceState.MISSING, "no /dev/ttyUSB0")
WELL = {
    "dns": (RUNNING, RUNNING, RUNNING),
    "broker": (RUNNING, STOPPED, (ServiceState.MISSING, "its data is only on pi1 and pi2")),
    "zigbee": (RUNNING, NO_STICK, NO_STICK),
}


def cluster(successors=("pi2", "pi3"), **changed):
    """pi1 holds all addresses. `changed` has the state of a service on pi1 and pi2."""
    states = {name: (*changed.get(name, well[:2]), well[2]) for name, well in WELL.items()}
    services = tuple(
        ServiceView(
            *(service.name, service.unit, service.run, service.address),
            tuple(
                ServiceNodeView(node, state, 9, passed_s=3.0, reasons=reasons_in(note))
                for node, (state, note) in zip(NAMES, states[service.name], strict=True)
            ),
        )
        for service in INVENTORY.services
    )
    nodes = tuple(NodeView(name, Role.MEMBER, True, NodeState.READY) for name in NAMES)
    addresses = tuple(FloatingView(name, "", NAMES, "pi1", successors=successors) for name in WELL)
    return ClusterSnapshot("home", "", nodes, addresses, QuorumView(NAMES, NAMES, 2), services=services)


@pytest.mark.parametrize(
    ("changed", "new"),
    [
        ({"dns": (RUNNING, STOPPED)}, {"service dns on pi2"}),
        ({"broker": ((ServiceState.STARTING, ""), STOPPED)}, {"service broker"}),
        ({"broker": ((ServiceState.RUNNING, "one copy of its data; pi2 gets one: 43 %"), STOPPED)}, {"copies of broker"}),
        ({"broker": (RUNNING, (ServiceState.MISSING, "its newest data is on pi1"))}, {"service broker on pi2"}),
    ],
)
def test_the_next_node_waits_for_services_and_copies(changed, new):
    assert list_unsettled_problems(cluster(**changed)).keys() - list_unsettled_problems(cluster()).keys() == new


def test_a_check_from_before_the_update_does_not_count():
    assert list(list_unchecked_services(INVENTORY, cluster(), "pi2", since_s=2.0)) == ["service dns on pi2"]
    assert not list_unchecked_services(INVENTORY, cluster(), "pi2", since_s=4.0)


def test_only_a_service_that_can_never_move_pauses():
    assert [[service.name for service in list_services_bound_to(INVENTORY, cluster(), name)] for name in NAMES] == [
        ["zigbee"],
        [],
        [],
    ]
    assert explain_why_node_is_needed(INVENTORY, cluster(), "pi1") == ""
    assert explain_why_node_is_needed(INVENTORY, cluster(successors=()), "pi1") == "no other node can take over dns"
    assert "pi2 cannot run dns" in explain_why_node_is_needed(
        INVENTORY, cluster(dns=(RUNNING, (ServiceState.FAILED, ""))), "pi1"
    )


def test_status_names_the_nodes_with_security_updates():
    well = cluster()
    nodes = [replace(node, vitals=Vitals(security_updates=n)) for node, n in zip(well.nodes, (3, 0, None), strict=True)]
    assert describe_waiting_updates(well) == ""
    assert describe_waiting_updates(replace(well, nodes=nodes)).startswith("security updates are pending: 3 on pi1. ")
