"""Agents that are asked from afar, and what becomes of it where one does not answer, or answers something else."""

from __future__ import annotations

import json

import pytest

from picluster.agent.clients.agent_client import ask_account
from picluster.agent.clients.health import Account
from picluster.errors import ControlError
from tests.controller.shells import Answering, Status, inventory_of

PIS = inventory_of("pi1", "pi2", "pi3")


def test_an_agent_that_lets_only_root_in_is_asked_at_its_control_socket_by_root() -> None:
    status = Status(PIS, "pi2")
    shell = Answering(program=lambda _line, root: status.of("pi1") if root else (77, []))
    assert ask_account(shell, "pi1") == Account("pi1", frozenset(PIS.node_names), {"web": "pi2"})
    assert all("agent.sock" in line for line in shell.commands)


@pytest.mark.parametrize(
    ("lines", "said"),
    [
        ((), "its agent does not answer: nothing, and exit code 1"),
        (("",), "its agent does not answer: "),
        (("ConnectionRefusedError: [Errno 111]",), "its agent does not answer: ConnectionRefusedError"),
        (("[]",), "its agent does not answer: []"),
        ((json.dumps({"ok": False, "error": "not while it stops"}),), "not while it stops"),
        ((json.dumps({"ok": True}),), "cannot read the agent's status: the agent has another version"),
        (
            (json.dumps({"ok": True, "status": {"cluster": {"nodes": 7}}}),),
            "cannot read the agent's status: the agent has another version",
        ),
    ],
)
def test_an_agent_that_does_not_tell_is_an_error_in_words(lines: tuple[str, ...], said: str) -> None:
    with pytest.raises(ControlError) as error:
        ask_account(Answering(program=lambda *_: (1, lines)), "pi1")
    assert str(error.value).startswith(said)
