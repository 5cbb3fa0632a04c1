"""A service runs when it answers."""

import pytest

from picluster.core.model.events import EventKind
from picluster.core.model.services import ServiceReport, ServiceState
from tests.agent.support.workbench import Bench
from tests.support.notes import reasons_in

pytestmark = pytest.mark.slow

HOME = '[services.home]\nunit = "home.service"\naddress = "web"\nstart_s = 20\n'
CHECK = "check = { tcp = 80 }\n"
STARTING, RUNNING, UNHEALTHY = ServiceState.STARTING, ServiceState.RUNNING, ServiceState.UNHEALTHY


def just_started(more=""):
    bench = Bench(more=HOME + more).holding()
    for state in (STARTING, RUNNING):
        bench.executor.say(ServiceReport("home", state))
        bench.step()
    bench.agent.events.clear()
    return bench


def here(bench):
    return bench.agent.build_snapshot("12:00").services[0].nodes[0]


def check(bench, problem="", *, passed=False):
    bench.agent.services.record_check(bench.clock.ns, "home", problem, passed=passed)
    bench.run(10)
    return here(bench).state


@pytest.mark.parametrize("more", [CHECK, 'ports = ["80"]\n'])
def test_it_runs_from_its_first_answer(more):
    bench = just_started(more)
    bench.run(5_000)
    assert check(bench) is STARTING
    assert not [one for one in bench.agent.events if one.event.kind is EventKind.SERVICE_UP]
    assert check(bench, passed=True) is RUNNING
    assert here(bench).for_s == 0
    assert [one for one in bench.agent.events if one.event.kind is EventKind.SERVICE_UP]


def test_a_start_may_take_start_s_and_later_failures_count_at_once():
    bench = just_started(CHECK)
    assert check(bench, "refused") is STARTING
    bench.run(20_000)
    assert check(bench, "refused") is UNHEALTHY
    bench = just_started(CHECK)
    check(bench, passed=True)
    assert check(bench, "refused") is UNHEALTHY


def test_without_a_check_or_a_port_it_runs_when_the_port_that_a_proxy_calls_answers():
    bench = just_started()
    bench.agent.services.record_check(bench.clock.ns, "home", "", passed=False, port=1880)
    bench.run(10_000)
    assert (here(bench).state, here(bench).note) == (STARTING, "its port 1880 does not answer yet")
    assert check(bench, passed=True) is RUNNING
    assert here(bench).for_s == 0


def test_without_a_check_or_a_port_it_has_to_stay_up():
    bench = just_started()
    assert here(bench).state is STARTING
    bench.run(3_100)
    assert here(bench).state is RUNNING


def test_a_stop_that_needed_sigkill_is_one_event():
    bench = just_started()
    bench.executor.say(ServiceReport("home", ServiceState.STOPPED, reasons=reasons_in("its last stop needed SIGKILL")))
    bench.run(5_000)
    assert [one.service for one in bench.told(EventKind.SERVICE_KILLED)] == ["home"]


def test_an_address_stays_while_an_update_is_tried():
    bench = just_started()
    services, now_ns = bench.agent.services, bench.clock.ns
    services.catalog.mark_updating("home", now_ns + 1_000_000_000)
    bench.executor.say(ServiceReport("home", ServiceState.FAILED))
    bench.step()
    assert services.reporter.judge_addresses(now_ns).unable == {}
    assert "web" in services.reporter.judge_addresses(now_ns + 1_000_000_000).unable


def test_a_node_without_the_data_leaves_a_new_address_to_the_others_at_first():
    bench = Bench(more=f'{HOME}volumes = ["home"]\n[volumes.home]\nnodes = ["pi2", "pi3"]\nkeep = "10 s"\n')
    bench.ready()
    bench.run(10_000)
    assert not bench.told(EventKind.TOOK)
    bench.run(8_000)
    assert bench.told(EventKind.TOOK)
