"""A Pi leaves only when the new replicas are complete, however long they take."""

from itertools import chain, repeat

import pytest

from picluster.agent.clients.agents import Agents
from picluster.controller.emptying.commands.procedure import await_replicas
from picluster.errors import ProvisionError

WANTED = {"wiki": ["pi1", "pi4"]}
OLD = {"current": ["pi1", "pi2"]}


def wait_for(states):
    """Return the seconds that it has taken."""
    pauses = []
    agents = Agents(None, lambda seconds: pauses.append(60 * seconds), lambda: sum(pauses))
    await_replicas(agents, WANTED, lambda: next(states))
    return sum(pauses)


def test_a_transfer_that_makes_progress_is_awaited_for_hours():
    sending = ({"wiki": {**OLD, "sending": {"pi4": {"sent_bytes": n, "percent": None, "left_s": None}}}} for n in range(200))
    assert wait_for(chain(sending, [{"wiki": {"current": ["pi1", "pi2", "pi4"]}}])) > 4 * 3_600


@pytest.mark.parametrize(
    ("states", "said"),
    [
        ({}, "wiki on pi1: its app is not running"),
        ({"wiki": {**OLD, "problems": {"pi4": "its card is full"}}}, "wiki on pi4: its card is full"),
        ({"wiki": {**OLD, "done_percent": 43.0}}, "wiki on pi4: 43 %"),
        ({"wiki": {"current": ["pi2", "pi4"]}}, "wiki on pi1"),
    ],
)
def test_a_replica_that_stays_incomplete_is_an_error(states, said):
    with pytest.raises(ProvisionError, match=said):
        wait_for(repeat(states))
