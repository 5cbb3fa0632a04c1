"""When an observer has heard enough."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace

import pytest

from picluster.agent.commands.observer_session import ClusterFiles, ObserverOptions, is_snapshot_complete
from picluster.agent.observation.observer import SnapshotFeed
from picluster.agent.observation.snapshot_builder import PeerReport, take_snapshot
from picluster.core.model.inventory import Role
from picluster.core.model.messages import Hearing, Heartbeat, Services
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.failover.wire import Keyring
from tests.agent.observation.test_observer import Table
from tests.agent.support.workbench import INVENTORY, SECOND, TWO_ADDRESSES, inventory
from tests.patience import until

NAMES = ("pi1", "pi2", "pi3")
HEARINGS = tuple(Hearing(name, 1, 0, 0, 0) for name in NAMES)
HEARD = PeerReport(Heartbeat(Role.MEMBER, 1, True, False, False, 9_000_000, "0.3.0", 0, hearings=HEARINGS))
REPORTED = replace(HEARD, services=Services((ServiceReport("names", ServiceState.RUNNING),)))


@pytest.mark.parametrize("placement", ['run = "everywhere"', 'address = "web"'])
def test_it_waits_for_the_report_of_every_node_that_may_run_a_service(placement: str) -> None:
    cluster = inventory(more=f'[services.names]\nunit = "names.service"\n{placement}\n')

    def is_enough(*reports: PeerReport) -> bool:
        return is_snapshot_complete(take_snapshot(cluster, dict(zip(NAMES, reports, strict=True)), SECOND, ""))

    assert not is_enough(HEARD, HEARD, HEARD)
    assert not is_enough(REPORTED, HEARD, REPORTED)
    assert is_enough(REPORTED, REPORTED, REPORTED)
    assert is_enough(REPORTED, replace(HEARD, silent=True), REPORTED)


def test_a_feed_follows_the_inventory_and_outlasts_a_mistake_in_it(tmp_path, monkeypatch) -> None:
    def write(more):
        (tmp_path / "draft").write_text(INVENTORY.format(epoch=1, voters='"pi1", "pi2", "pi3"', more=more))
        (tmp_path / "draft").replace(tmp_path / "bench.toml")

    write("")
    (tmp_path / "bench.key").touch(mode=0o600)
    (tmp_path / "bench.key").write_text(Keyring.fresh())
    files = ClusterFiles(ObserverOptions(inventory=tmp_path / "bench.toml"))
    table = Table()
    monkeypatch.setattr(table.observer, "filenos", tuple)  # its ports are in memory
    table.observer.use_inventory(*files.read())
    write("[nodes")
    with closing(SnapshotFeed(table.observer, lambda: files.reload(table.observer))) as feed:
        until(lambda: any("previous inventory stays" in event.text for event in feed.latest().events), "a warning")
        write(TWO_ADDRESSES)
        until(lambda: feed.latest().find_address("dns") is not None, "the new address")
    assert len(table.beacon.left_out) == 2
