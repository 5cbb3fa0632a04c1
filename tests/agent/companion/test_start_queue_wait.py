"""A snapshot costs the agent and the companion many milliseconds, which are missing for the apps that wait to start."""

import pytest

from picluster.agent.companion.agent_client import AgentClient
from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.errors import ControlError
from picluster.services.rehearsals.worker import RehearsalWorker

QUEUED = ServiceReport("wiki", ServiceState.STARTING, reasons=(Reason(Code.QUEUED),))


def make_client(reports):
    """The agent has an event in each pause, and the next of these reports. The companion ends after the last."""
    asked, waiting = [], list(reports)

    def ask(request):
        asked.append(request["do"])
        if request["do"] != "own-services" or not waiting:
            raise ControlError("no answer")
        return {"reports": to_plain([waiting.pop(0)])}

    client = AgentClient(ask, lambda _request: iter(()))
    client.rest = lambda _time_s: client.notify() if waiting and len(asked) < 20 else client.end()
    return client, asked


def test_the_rehearsals_ask_for_no_snapshot_while_apps_are_queued(tmp_path):
    client, asked = make_client([QUEUED] * 10)
    RehearsalWorker("pi1", client, pytest.fail, pytest.fail, tmp_path / "request").work()
    assert asked.count("status") == 1


@pytest.mark.parametrize(
    "last",
    [
        ServiceReport("wiki", ServiceState.STARTING),
        ServiceReport("wiki", ServiceState.STARTING, reasons=(Reason(Code.AWAITS_MEMORY),)),
    ],
)
def test_the_wait_ends_with_the_queue(last):
    client, asked = make_client([QUEUED, QUEUED, last, QUEUED])
    client.await_start_queue(600)
    assert len(asked) == 3


def test_nothing_waits_for_an_agent_that_does_not_answer():
    client, asked = make_client([])
    client.await_start_queue(600)
    assert (asked, client.ended) == (["own-services"], False)
