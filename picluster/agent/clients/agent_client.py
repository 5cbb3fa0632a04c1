"""Requests to the control sockets of remote agents, sent through a shell on the node.

`picluster.agent.control` has the requests. A line of Python with the standard library sends them, not the program
`picluster`: its imports would keep a small Pi busy for seconds.
"""

from __future__ import annotations

import json
import shlex
import time
from collections.abc import Callable
from typing import Any

from picluster.agent.clients.health import Account, account_of
from picluster.core.model.status import AgentStatus, read_status
from picluster.errors import ControlError
from picluster.provision.nodes.privileges import COMMANDS_AGENT, run_with_rights
from picluster.provision.nodes.shell import Shell

__all__ = ["ask_account", "ask_agent", "ask_status", "stand_by"]

ASK = (
    "import socket, sys; agent = socket.socket(socket.AF_UNIX); agent.settimeout(10); "
    'agent.connect("/run/picluster/agent.sock"); agent.sendall(sys.argv[1].encode() + b"\\n"); '
    "print(agent.makefile().readline().strip())"
)
"""It runs with `-IS`, as the node program does: nothing is imported from the login's home, and Python starts sooner."""
ANSWER_S = 30.0
"""A Pi Zero takes seconds to start Python."""
LOOK_S = 0.2
LETTING_GO_S = 15.0
"""How long a node that goes on standby may take to release its addresses: milliseconds, unless its kernel refuses."""


def ask_agent(shell: Shell, **request: str) -> dict[str, Any]:
    """The agent's answer to one request. Raises ControlError, with the agent's reason, if it refuses or does not answer;
    AccessError if the node is not reached."""
    lines: list[str] = []
    line = f"python3 -IS -c {shlex.quote(ASK)} {shlex.quote(json.dumps(request))} 2>&1"
    code = run_with_rights(shell, line, lines.append, COMMANDS_AGENT, timeout_s=ANSWER_S)
    said = lines[-1] if lines else f"nothing, and exit code {code}"
    try:
        answer = json.loads(said)
    except ValueError:
        answer = None
    if not isinstance(answer, dict):
        raise ControlError(f"its agent does not answer: {said}")
    if not answer.get("ok"):
        raise ControlError(str(answer.get("error", "its agent refuses, without a reason")))
    return answer


def ask_status(shell: Shell) -> AgentStatus:
    """Raises ControlError if the agent does not answer, AccessError if the node is not reached."""
    return read_status(ask_agent(shell, do="status").get("status"))


def ask_account(shell: Shell, node: str) -> Account:
    """The cluster as the agent there reports it. Raises as above."""
    return account_of(node, ask_status(shell).cluster)


def stand_by(shell: Shell, node: str, pause: Callable[[float], None] = time.sleep) -> tuple[str, ...]:
    """Put this node on standby until its agent restarts, and wait until it has released its addresses; returns those. A
    node without a running agent holds none: its kernel has stopped answering. Raises ControlError if it keeps an
    address."""
    try:
        held = _holds(shell, node)
    except ControlError:
        return ()
    ask_agent(shell, do="standby", until="restart")
    deadline = time.monotonic() + LETTING_GO_S
    while holds := _holds(shell, node):
        status = ask_status(shell)
        if status.leaving:  # data is copied, or services stop
            deadline = time.monotonic() + LETTING_GO_S
        elif reason := next((status.stayed[address] for address in holds if address in status.stayed), ""):
            raise ControlError(f"it keeps {' and '.join(holds)}, because {reason}")
        if time.monotonic() > deadline:
            raise ControlError(f"it still holds {' and '.join(holds)}; see picluster logs {node}")
        pause(LOOK_S)
    return held


def _holds(shell: Shell, node: str) -> tuple[str, ...]:
    """The addresses that the node reports to hold."""
    return tuple(name for name, holder in ask_account(shell, node).holders.items() if holder == node)
