"""Requests to the control sockets of remote agents, sent through a shell on the node.

`picluster.agent.requests` has the requests. A few lines of Python relay them, and stay for as long as the login: a small Pi
takes a second to start Python, and several for the program `picluster`.
"""

from __future__ import annotations

import json
import shlex
from typing import Any

from picluster.agent.requests import GetStatus
from picluster.core.model.status import AgentStatus, read_status
from picluster.errors import ControlError
from picluster.provision.nodes.privileges import COMMANDS_AGENT, NOT_ENOUGH
from picluster.provision.nodes.shell import Shell

RELAY = """import json, socket, sys
print(flush=True)
for request in sys.stdin.buffer:
    try:
        with socket.socket(socket.AF_UNIX) as agent:
            agent.settimeout(10)
            agent.connect("/run/picluster/agent.sock")
            agent.sendall(request)
            answer = json.loads(agent.makefile("rb").readline())
    except (OSError, ValueError) as error:
        answer = {"error": f"its agent does not answer: {type(error).__name__}: {error}"}
    print(json.dumps(answer), flush=True)"""
"""It connects for each request, so it outlives a restart of the agent. Its first line ends what the login has printed."""
COMMAND = f"python3 -IS -c {shlex.quote(RELAY)}"
"""`-IS`, as for the node program: nothing is imported from the login's home, and Python starts sooner."""
ANSWER_S = 30.0


def ask_agent(shell: Shell, **request: str) -> dict[str, Any]:
    """The agent's answer to one request. Raises ControlError, with the agent's reason, if it refuses or does not answer;
    AccessError if the node is not reached."""
    lines: list[str] = []
    line, as_login = json.dumps(request), f"{COMMANDS_AGENT} || exit {NOT_ENOUGH}; {COMMAND}"
    code = shell.exchange(as_login, line, lines.append, timeout_s=ANSWER_S)
    if code == NOT_ENOUGH:
        code = shell.exchange(COMMAND, line, lines.append, root=True, timeout_s=ANSWER_S)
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
    return read_status(ask_agent(shell, **GetStatus()).get("status"))
