"""Requests to the control sockets of remote agents, sent through a shell on the node.

`picluster.agent.requests` has the requests. A few lines of Python relay them, and stay for as long as the login: a small Pi
takes a second to start Python, and several for the program `picluster`.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Mapping
from typing import Any, TypeVar

from picluster.agent.requests import GetStatus
from picluster.core.model.status import AgentStatus, read_status
from picluster.errors import ControlError
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import RelayedRequest, Reply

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
Value = TypeVar("Value")


class AgentRequest(RelayedRequest[Value]):
    """A request to a node's agent. Sending it raises ControlError if the agent refuses or does not answer."""

    rights = Rights.AGENT
    timeout_s = ANSWER_S

    def command(self) -> str:
        return COMMAND


class AskAgent(AgentRequest[dict[str, Any]]):
    """Relay one of `picluster.agent.requests`."""

    request: Mapping[str, str]

    def line(self) -> str:
        return json.dumps(dict(self.request))

    def read(self, reply: Reply) -> dict[str, Any]:
        return _read_answer(reply)


class GetAgentStatus(AgentRequest[AgentStatus]):
    def line(self) -> str:
        return json.dumps(dict(GetStatus()))

    def read(self, reply: Reply) -> AgentStatus:
        return read_status(_read_answer(reply).get("status"))


def _read_answer(reply: Reply) -> dict[str, Any]:
    said = reply.lines[-1] if reply.lines else f"nothing, and exit code {reply.code}"
    try:
        answer = json.loads(said)
    except ValueError:
        answer = None
    if not isinstance(answer, dict):
        raise ControlError(f"its agent does not answer: {said}")
    if not answer.get("ok"):
        raise ControlError(str(answer.get("error", "its agent refuses, without a reason")))
    return answer
