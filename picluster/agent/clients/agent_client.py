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

RELAY = """import fcntl, json, os, socket, sys
print(flush=True)
for request in sys.stdin.buffer:
    try:
        with socket.socket(socket.AF_UNIX) as agent:
            agent.settimeout(10)
            agent.connect("/run/picluster/agent.sock")
            agent.sendall(request)
            answer = json.loads(agent.makefile("rb").readline())
        if "lock" in answer:
            fcntl.flock(os.open("/run/picluster/" + answer["lock"], os.O_RDONLY), fcntl.LOCK_SH)
    except (FileNotFoundError, ConnectionRefusedError):
        answer = {"error": "its agent does not answer: it is not running", "is_fresh": not os.path.lexists("/opt/picluster")}
    except OSError as error:
        answer = {"error": f"its agent does not answer: {error.strerror or 'timed out'}"}
    except ValueError:
        answer = {"error": "its agent does not answer: it closed the connection"}
    print(json.dumps(answer), flush=True)"""
"""The program that relays requests on the node. It connects for each request, so it outlives a restart of the agent. Its
first line ends what the login has printed. It keeps the locks that answers name, so these end with the login."""
COMMAND = f"python3 -IS -c {shlex.quote(RELAY)}"
"""The command that starts the relay. With `-IS` nothing is imported from the login's home, and Python starts sooner."""
ANSWER_TIMEOUT_S = 30.0
Value = TypeVar("Value")


class NotSetUpError(ControlError):
    """The node has no agent, because picluster is not installed there."""


class AgentRequest(RelayedRequest[Value]):
    """A request to a node's agent. Sending it raises ControlError if the agent refuses or does not answer."""

    rights = Rights.AGENT
    timeout_s = ANSWER_TIMEOUT_S

    def command(self) -> str:
        return COMMAND


class AskAgent(AgentRequest[dict[str, Any]]):
    """Relay one of `picluster.agent.requests`."""

    request: Mapping[str, str]

    def line(self) -> str:
        return json.dumps(dict(self.request))

    def read(self, reply: Reply) -> dict[str, Any]:
        """Return the agent's answer as a dictionary. Raises ControlError if the agent refused or did not answer."""
        return _read_answer(reply)


class GetAgentStatus(AgentRequest[AgentStatus]):
    """Ask a node's agent for its status."""

    def line(self) -> str:
        return json.dumps(dict(GetStatus()))

    def read(self, reply: Reply) -> AgentStatus:
        """Parse the agent's status from the reply. Raises ControlError if the agent refused or did not answer."""
        return read_status(_read_answer(reply).get("status"))


def _read_answer(reply: Reply) -> dict[str, Any]:
    """Parse the last line of the reply as the agent's JSON answer. Raises ControlError if it is invalid or a refusal."""
    last_line = reply.lines[-1] if reply.lines else f"no output, exit code {reply.code}"
    try:
        answer = json.loads(last_line)
    except ValueError:
        answer = None
    if not isinstance(answer, dict):
        raise ControlError(f"its agent does not answer: {last_line}")
    if answer.get("is_fresh"):
        raise NotSetUpError("it is not set up yet. Run: picluster up")
    if not answer.get("ok"):
        raise ControlError(str(answer.get("error", "its agent refused without giving a reason")))
    return answer
