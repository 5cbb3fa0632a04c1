"""New clients wait from the order of a restart, since a program closes its port before the executor reports that."""

import pytest

from picluster.core.model.executor_messages import Restart
from picluster.core.model.services import ServiceReport, ServiceState
from tests.agent.support.workbench import Bench

SERVICE = '[services.{}]\nimage = "a:1"\naddress = "web"\nports = ["{}:80"]\nafter = {}\n'
NEEDS = {"db": [], "api": ["db"], "page": ["api"], "other": []}


@pytest.fixture
def bench():
    bench = Bench("".join(SERVICE.format(name, port, NEEDS[name]) for port, name in enumerate(NEEDS, 8_000)))
    bench.executor.known = {name: ServiceReport(name, ServiceState.RUNNING) for name in NEEDS}
    bench.holding()
    for name in NEEDS:
        answer(bench, name)
    assert not bench.clients.waiting
    return bench


def answer(bench, name):
    bench.agent.services.record_check(bench.clock.ns, name, "")
    bench.run(10)


def run_anew(bench, name):
    for state in (ServiceState.STOPPING, ServiceState.STARTING, ServiceState.RUNNING):
        bench.executor.say(ServiceReport(name, state))
        bench.run(10)
        assert name in bench.clients.waiting


def test_clients_wait_before_the_executor_is_asked_and_until_the_next_run_answers(bench):
    waiting_at_request = {}
    bench.executor.ask = lambda request: waiting_at_request.setdefault(type(request), [*bench.clients.waiting]) is not None
    bench.agent.services.orders.restart("page")
    assert waiting_at_request[Restart] == ["page"]
    answer(bench, "page")
    run_anew(bench, "page")
    answer(bench, "page")
    assert not bench.clients.waiting


def test_the_clients_of_all_that_need_the_service_wait_too(bench):
    bench.agent.services.orders.restart("db")
    run_anew(bench, "db")
    assert bench.clients.waiting.keys() == {"db", "api", "page"}
    answer(bench, "db")
    assert not bench.clients.waiting


def test_a_restart_that_never_comes_keeps_clients_for_20_s(bench):
    bench.agent.services.orders.restart("page")
    bench.run(19_000)
    assert bench.clients.waiting
    bench.run(2_000)
    assert not bench.clients.waiting


def test_a_restart_that_cannot_be_ordered_keeps_nobody(bench):
    bench.executor.present = False
    with pytest.raises(ValueError, match="no executor"):
        bench.agent.services.orders.restart("db")
    bench.run(200)
    assert not bench.clients.waiting
