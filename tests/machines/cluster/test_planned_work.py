"""Clients of a service that runs everywhere notice no planned work, however slowly it starts."""

import pytest

from tests.machines.support import planned_work
from tests.machines.support.dns_client import RESOLVER_MS
from tests.machines.support.fresh import fresh


@pytest.mark.timed
@fresh(3, powered=False, most_s=840.0)
def test_a_slow_program_answers_throughout_restarts_updates_and_reboots(stage):
    planned_work.install(stage, start_s=RESOLVER_MS // 1_000 + 1)
    restarted = {}
    for cost in planned_work.costs(stage):
        print(cost, flush=True)
        assert cost.longest_ms < RESOLVER_MS, cost
        restarted[cost.work] = cost.restarted
    assert restarted == {"move": 0, "services restart": 3, "up": 3, "reboot --rolling": 3, "system-update": 3, "upgrade": 0}
