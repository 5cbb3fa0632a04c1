"""The agent's control socket in its run directory, for the requests of `picluster.agent.requests`."""

from __future__ import annotations

from collections.abc import Generator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from picluster.agent.requests import GetStatus
from picluster.core.system.request_client import RequestClient
from picluster.core.system.request_socket import RequestSocket
from picluster.errors import ControlError

if TYPE_CHECKING:
    from picluster.core.model.status import AgentStatus


SOCKET_NAME = "agent.sock"
ANSWER_S = 5.0


class ControlSocket(RequestSocket):
    """The listening end of the control socket, which the agent's group may use."""

    def __init__(self, run_dir: Path) -> None:
        super().__init__(run_dir / SOCKET_NAME, "agent", for_group=True)


def ask(run_dir: Path, request: Mapping[str, str], timeout_s: float = ANSWER_S) -> dict[str, Any]:
    """Send a request to this machine's agent, and return its answer. Raises ControlError if there is none, or it refuses.

    `run_dir` is the folder of the agent's socket.
    """
    return _make_client(run_dir).ask(request, timeout_s)


def follow(run_dir: Path, request: Mapping[str, str], timeout_s: float = ANSWER_S) -> Generator[dict[str, Any], None, None]:
    """Send a request to this machine's agent, and yield its answer and all further messages.

    Raises ControlError like `ask`, also if the agent ends or cannot continue. `run_dir` is the folder of the agent's socket.
    """
    return _make_client(run_dir).follow(request, timeout_s)


def fetch_local_status(run_dir: Path, timeout_s: float = ANSWER_S) -> AgentStatus:
    """Ask this machine's agent for its status. Raises ControlError if it does not answer.

    `run_dir` is the folder of the agent's socket.
    """
    from picluster.core.model.status import read_status  # noqa: PLC0415  saves memory in daemons that never ask

    return read_status(ask(run_dir, GetStatus(), timeout_s).get("status"))


def _make_client(run_dir: Path) -> RequestClient:
    return RequestClient(str(run_dir / SOCKET_NAME), "agent", "picluster", ControlError)
