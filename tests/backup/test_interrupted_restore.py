"""A restore whose Pi is lost says so if it has left the app stopped."""

from types import SimpleNamespace

import pytest

from picluster.agent.clients.cluster import Cluster
from picluster.backup.commands.restore import advise_if_left_stopped
from picluster.errors import BackupError, ControlError
from tests.core.conditions.snapshots import RUNNING, STOPPED, cluster, once


@pytest.mark.parametrize(
    ("view", "is_advised"),
    [
        pytest.param(once(None, stopped=True), True, id="stopped by the restore"),
        pytest.param(once(STOPPED, stopped=True, order_stored_on=("pi2",)), False, id="stopped by the owner"),
        pytest.param(once(None, RUNNING), False, id="taken over before the stop"),
        pytest.param(once(None, stopped=True, name="notes"), False, id="another app"),
        pytest.param(None, False, id="all Pis are off"),
    ],
)
def test_only_an_app_that_the_restore_has_stopped_is_to_be_started(monkeypatch, view, is_advised):
    def fetch_snapshot(_agents):
        if view is None:
            raise ControlError("no agent responds")
        return cluster(view)

    monkeypatch.setattr(Cluster, "fetch_snapshot", fetch_snapshot)
    data_nodes, wiki = SimpleNamespace(pool=None, inventory=SimpleNamespace(nodes=())), SimpleNamespace(app_name="wiki")
    with pytest.raises(BackupError, match=r"^pi1: lost") as raised, advise_if_left_stopped(data_nodes, wiki, "pi1"):
        raise BackupError("pi1: lost")
    assert ("picluster start wiki" in str(raised.value)) == is_advised
