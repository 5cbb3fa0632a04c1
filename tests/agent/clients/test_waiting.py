"""What commands do while they wait for agents."""

from dataclasses import replace

import pytest

from picluster.agent.clients.agents import Agents
from picluster.agent.clients.waiting import Wait
from picluster.core.model.status import AgentStatus
from tests.agent.support.workbench import Bench


@pytest.mark.parametrize(("answer_s", "pause_s"), [(0.01, 0.25), (0.125, 0.5), (30, 1)])
def test_an_agent_that_answers_slowly_is_asked_less_often(answer_s, pause_s):
    answers, pauses = [], []
    for _ in Wait(60, pauses.append, lambda: sum(answers) + sum(pauses)):
        answers.append(answer_s)
    assert set(pauses) == {pause_s}


def test_many_addresses_that_leave_share_one_line_of_progress():
    cluster = Bench().holding().agent.build_snapshot("")
    names = [f"app{number}" for number in range(5)]
    held = replace(cluster, addresses=tuple(replace(cluster.addresses[0], name=name) for name in names))
    states = [dict.fromkeys(names, ""), dict.fromkeys(names, "") | {"app3": "sending 20 MB"}]
    statuses = iter([*(AgentStatus(held, "pi1", leaving=leaving) for leaving in states), AgentStatus(cluster, "pi1")])

    class Scripted(Agents):
        def fetch_status(self, _node=None):
            return next(statuses)

    lines = []
    Scripted(pytest.fail, lambda _seconds: None).wait_until_released("pi1", names, lines.append)
    assert lines == ["stopping the services of app0, app1, app2 and 2 more", "sending 20 MB"]
