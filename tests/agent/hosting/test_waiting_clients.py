"""New clients of a service wait while it starts, and no longer."""

import pytest

from picluster.core.model.services import ServiceReport, ServiceState
from tests.agent.support.workbench import Bench

pytestmark = pytest.mark.slow

HOME = '[services.home]\nunit = "home.service"\naddress = "web"\n'
PORTS = 'ports = ["80", "53/udp", "443"]\n'


def starting(more=PORTS):
    bench = Bench(more=HOME + more).holding()
    bench.agent.services.record_check(bench.clock.ns, "home", "")
    become(bench, ServiceState.STARTING)
    return bench


def become(bench, state):
    bench.executor.say(ServiceReport("home", state))
    bench.step()


def check(bench, *, passed):
    bench.agent.services.record_check(bench.clock.ns, "home", "", passed=passed)
    bench.step()


@pytest.mark.parametrize(("more", "ports"), [(PORTS, (80, 443)), ("check = { tcp = 1883 }\n", (1883,))])
def test_they_wait_until_the_service_answers(more, ports):
    bench = starting(more)
    assert bench.clients.waiting == {"home": ports}
    become(bench, ServiceState.RUNNING)
    check(bench, passed=False)
    bench.run(5_000)
    assert bench.clients.waiting
    check(bench, passed=True)
    assert not bench.clients.waiting


def test_they_wait_from_the_turn_in_which_the_address_is_taken():
    bench = Bench(more=HOME + PORTS)
    bench.executor.say(ServiceReport("home", ServiceState.STOPPED))
    bench.ready()
    while not bench.keeper.held:
        assert not bench.clients.waiting
        bench.run(5)
    assert bench.clients.waiting


def test_a_service_that_keeps_starting_lets_them_wait_only_once():
    bench = starting()
    bench.run(19_000)
    assert bench.clients.waiting
    bench.run(2_000)
    for state in (ServiceState.STARTING, ServiceState.RUNNING, ServiceState.STARTING):
        become(bench, state)
        assert not bench.clients.waiting


def test_they_do_not_wait_for_a_companion_that_does_not_run():
    bench = starting()
    become(bench, ServiceState.RUNNING)
    bench.run(2_500)
    assert not bench.clients.waiting


@pytest.mark.parametrize(
    "end",
    [
        lambda bench: become(bench, ServiceState.FAILED),
        lambda bench: bench.agent.services.orders.give_order("home", stopped=True),
        lambda bench: bench.agent.services.orders.set_maintenance(bench.clock.ns, (), on=True),
        lambda bench: bench.agent.services.leases.release_address("web"),
    ],
    ids=["failed", "stopped by hand", "maintenance", "address gone"],
)
def test_they_do_not_wait_for_a_service_that_will_not_come(end):
    bench = starting()
    end(bench)
    bench.step()
    assert not bench.clients.waiting


def test_clients_of_a_service_that_runs_everywhere_never_wait():
    assert not starting(PORTS + 'run = "everywhere"\n').clients.waiting
