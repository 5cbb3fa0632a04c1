"""The agent passes on which sites its companion finds down, and keeps the address."""

import pytest

from picluster.core.model.services import ServiceReport, ServiceState
from picluster.core.model.snapshot import Health
from tests.agent.support.workbench import Bench

pytestmark = pytest.mark.slow

HOME = '[services.wiki]\nunit = "wiki.service"\nrun = "everywhere"\n[sites."wiki.home"]\nservice = "wiki"\nport = 8000\n'
URL = "http://wiki.home/"


def run_with_units(bench, seconds):
    for _ in range(seconds):
        bench.executor.say(ServiceReport("front-door", ServiceState.RUNNING))
        bench.agent.services.record_check(bench.clock.ns, "front-door", "")
        bench.run(1_000)
    return bench.agent.build_snapshot("12:00")


def test_a_site_is_down_until_the_companion_withdraws_that_or_is_silent_for_a_minute():
    bench = Bench(more=HOME).holding()
    reporter = bench.agent.services.reporter
    for withdraw, wait_s in ((lambda: reporter.receive_down_sites(bench.clock.ns, ()), 1), (lambda: None, 60)):
        reporter.receive_down_sites(bench.clock.ns, (URL,))
        snapshot = run_with_units(bench, 3)
        assert (snapshot.health, snapshot.services[0].down_sites) == (Health.DOWN, (URL,))
        assert reporter.judge_addresses(bench.clock.ns).unable == {}
        withdraw()
        assert run_with_units(bench, wait_s).services[0].down_sites == ()
