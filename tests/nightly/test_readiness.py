"""When the nightly run changes the cluster, and which nodes it takes down."""

from dataclasses import replace

import pytest

from picluster.core.model.nightly import Nightly
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import NodeState, QuorumView
from picluster.nightly.rules.readiness import find_reason_to_wait, is_time_to_start, list_unallowed_pauses, list_update_names
from picluster.power.remote.updates import Package, PendingUpdates
from tests.power.test_readiness import INVENTORY, NAMES, RUNNING, STOPPED, cluster

FAILED = (ServiceState.FAILED, "")


def with_pi3(**fields):
    snapshot = cluster()
    return replace(snapshot, nodes=(*snapshot.nodes[:2], replace(snapshot.nodes[2], **fields)))


@pytest.mark.parametrize(
    ("snapshot", "reason"),
    [
        (cluster(zigbee=(RUNNING, STOPPED)), ""),
        (cluster(), ""),
        (with_pi3(state=NodeState.SILENT), "pi3 is down"),
        (with_pi3(state=NodeState.STANDBY), "pi3 is on standby"),
        (with_pi3(maintenance_s=5), "pi3 is in maintenance"),
        (replace(cluster(), quorum=QuorumView(NAMES[:2], NAMES[:2], 2)), "No failover left"),
        (cluster(dns=(RUNNING, FAILED)), "dns does not work on pi2"),
        (cluster(broker=((ServiceState.STARTING, ""), STOPPED)), "not SAFE"),
        (cluster(broker=((ServiceState.RUNNING, "one copy of its data"), STOPPED)), "not SAFE"),
    ],
)
def test_only_an_app_that_can_never_move_excuses_a_risk(snapshot, reason):
    """In `cluster()`, only pi1 has the device of zigbee."""
    found = find_reason_to_wait(INVENTORY, snapshot)
    assert reason in found if reason else found == ""


@pytest.mark.parametrize(
    ("node", "may_pause", "names"),
    [("pi1", (), ["zigbee"]), ("pi1", ("dns",), ["zigbee"]), ("pi1", ("zigbee",), []), ("pi2", (), [])],
)
def test_an_app_that_cannot_move_is_interrupted_only_with_consent(node, may_pause, names):
    assert list_unallowed_pauses(INVENTORY, cluster(), Nightly("pi1", may_pause=may_pause), node) == names


def test_a_failed_update_is_recognised_until_it_is_installed():
    def names(old, new):
        return {*list_update_names({"pi2": PendingUpdates((Package("libssl3", old, new),)), "pi3": PendingUpdates()})}

    assert names("1", "2") == names("1", "3")
    assert names("1", "2").isdisjoint(names("2", "3"))
    assert [*list_update_names({"pi1": PendingUpdates(reboot="a package requires it")})] == ["pi1 unfinished"]


@pytest.mark.parametrize(
    ("at", "now", "starts"),
    [
        ("04:30", "04:30", True),
        ("04:30", "07:29", True),
        ("04:30", "15:00", False),
        ("04:30", "04:29", False),
        ("23:30", "00:10", True),
    ],
)
def test_a_timer_that_elapses_by_day_starts_nothing(at, now, starts):
    assert is_time_to_start(at, now) is starts
