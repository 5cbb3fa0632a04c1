"""A report names all services. So while many start, the agent must not build and send one for each step."""

from dataclasses import replace

import pytest

from picluster import __version__
from picluster.agent.requests import GetStatus
from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.events import EventKind
from picluster.core.model.messages import DataReports, Services
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.core.model.status import read_status
from tests.agent.support.served import ServedAgent
from tests.agent.support.workbench import Bench

NAMES = [f"app{number}" for number in range(40)]
SERVICE = '[services.app{0}]\nimage = "a:1"\naddress = "web"\nports = ["{1}:80"]\n'


class Starts:
    """The agent holds the address, and its executor has these services in its queue."""

    def __init__(self, count):
        self.bench = Bench("".join(SERVICE.format(number, 8_000 + number) for number in range(count)))
        self.services = self.bench.agent.services
        for name in NAMES[:count]:
            self.bench.executor.known[name] = ServiceReport(name, ServiceState.STARTING, reasons=(Reason(Code.QUEUED),))
        self.bench.holding()
        self.bench.agent.data.receive_memory(self.bench.clock.ns, 100, ())
        self.peer = self.bench.puppets["pi2"]
        self.peer.heard.clear()
        self.notices = []
        self.bench.agent.on_service_change = lambda: self.notices.append(self.bench.clock.ns)

    def report(self, name, state):
        self.bench.executor.say(ServiceReport(name, state))
        self.bench.run(10)

    def answer(self, name):
        self.services.record_check(self.bench.clock.ns, name, "")

    def start(self, name):
        self.report(name, ServiceState.STARTING)
        self.report(name, ServiceState.RUNNING)
        self.answer(name)
        self.bench.run(10)

    def state_at_peer(self, name):
        return next(report.state for report in self.peer.heard_of(Services)[-1].reports if report.service == name)


@pytest.fixture
def starts():
    starts = Starts(40)
    for puppet in starts.bench.puppets.values():
        puppet.state = replace(puppet.state, version=__version__)
    starts.bench.run(100)
    starts.peer.heard.clear()
    return starts


def test_the_steps_of_many_starts_are_published_together(starts):
    for name in NAMES[:30]:
        starts.start(name)
    assert len(starts.peer.heard_of(Services)) <= 5
    assert 30 <= len(starts.notices) <= 35, "the companion hears at once only of each active unit"
    starts.bench.run(300)
    assert starts.state_at_peer(NAMES[29]) is ServiceState.RUNNING
    assert [event.service for event in starts.bench.told(EventKind.SERVICE_UP)] == NAMES[:30]


def test_the_last_starts_are_published_at_once_and_without_the_report_on_data(starts):
    for name in NAMES:
        starts.start(name)
    assert starts.state_at_peer(NAMES[-1]) is ServiceState.RUNNING
    assert len(starts.peer.heard_of(DataReports)) <= 1


def test_a_failure_among_many_starts_is_published_at_once(starts):
    starts.start(NAMES[0])
    starts.report(NAMES[1], ServiceState.FAILED)
    assert starts.state_at_peer(NAMES[1]) is ServiceState.FAILED


def test_neither_clients_nor_the_measured_time_wait_for_the_publication(starts):
    for name in NAMES[:2]:
        starts.report(name, ServiceState.RUNNING)
    assert NAMES[0] in starts.bench.clients.waiting
    starts.answer(NAMES[0])
    assert NAMES[0] not in starts.bench.clients.waiting
    starts.bench.run(50)
    starts.answer(NAMES[1])
    starts.bench.run(1_000)
    assert starts.services.leases.start_ms[NAMES[1]] - starts.services.leases.start_ms[NAMES[0]] == 50


def test_the_replicator_can_ask_for_the_nodes_without_the_services(tmp_path):
    served = ServedAgent(tmp_path, SERVICE.format(0, 8_000))
    try:
        whole, short = (read_status(served.asked(dict(GetStatus(flag)))["status"]).cluster for flag in (False, True))
    finally:
        served.close()
    assert short.nodes == whole.nodes
    assert (len(whole.services), short.services) == (1, ())
