"""The holder dies just after its replicator has restarted, as in an upgrade, and before anything else was transferred."""

import pytest

from tests.machines.apps.reports import read_volumes
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.apps.test_older_copy import COMPOSE
from tests.machines.cluster.test_worst_days import ALBUM, PIS, logs_after_a_failure
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import Images, serving

REPLICATOR = "picluster-volumes"


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_the_successor_takes_over_with_the_replica_from_before(stage):
    owner, _, _ = begin(stage)
    images = Images()
    images.add("1", "first")
    (stage.desk / "album").mkdir()
    (stage.desk / "album/compose.yml").write_text(COMPOSE)
    owner.asks(f"services add ./album --yes --set address={ALBUM} --set nodes=pi1,pi2 --set keep=60s", 0)
    with serving(images, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes --no-rehearsal", 0)
        holder = owner.holder("album")
        [successor] = {"pi1", "pi2"} - {holder}
        stage.settled("album", nodes=PIS, most_s=120.0)
        owner.writes("album", "spring", successor)

        def read_state():
            return read_volumes(stage.pi(holder)).get("album", {})

        stage.pi(successor).run("systemctl", "stop", REPLICATOR)
        stage.pi(holder).run("systemctl", "restart", REPLICATOR)
        stage.until(lambda: successor in read_state().get("problems", ()), "the first transfer has failed", 60.0)
        assert successor in read_state()["current"]
        stage.world.cut(holder)
        stage.pi(successor).run("systemctl", "start", REPLICATOR)
        owner.until_served(album="spring")
