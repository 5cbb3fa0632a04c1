"""Thirty apps on three Pis. `make bench-apps` has the times."""

import re

import pytest

from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.reports import read_takeovers
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import serving
from tests.machines.support.many_apps import ManyApps, registry


@pytest.mark.rare
@pytest.mark.alone
@fresh(3, powered=False, prepared=True, most_s=2_400.0)
def test_thirty_apps_lose_their_pi_and_all_answer_with_their_data(stage):
    apps = ManyApps(stage, 30)
    with serving(registry(), stage.world.controller), logs_after_a_failure(stage):
        apps.install({"app29": "priority = 50"})
        assert [(one["successor"], one["proof"]) for one in read_takeovers(stage).values()] == [("pi2", "tried")] * 30
        apps.settle()
        times_s = apps.after_a_power_cut()
        print(times_s)
        assert "app29" in sorted(times_s, key=times_s.get)[:10]
        assert {one["successor"] for one in read_takeovers(stage).values()} == {None}
        [remark] = re.findall(r"! app\d+, .*", stage.picluster("ps", code=None).text)
        assert len(re.findall(r"app\d+", remark)) == 30, "ps gives their common cause once"
