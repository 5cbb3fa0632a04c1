"""Lets verbs send requests to an agent: that of this machine by its control socket, or another one over SSH."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.agent.requests import GetStatus
from picluster.core.console.options import Options, option
from picluster.core.model.serialization import Plain
from picluster.core.model.status import AgentStatus, read_status
from picluster.errors import ControlError, PiclusterError
from picluster.inventory.commands.inventory_option import (
    InventoryOption,
    find_inventory,
    inventory_option,
)

if TYPE_CHECKING:
    from picluster.agent.clients.agents import Agents

RUN_DIR = Path("/run/picluster")


class RunDirOption(Options):
    run_dir: Path = option(
        "--run-dir",
        parse=Path,
        default=RUN_DIR,
        help="the directory of the local agent's control socket (default: %(default)s)",
    )


class AgentOptions(InventoryOption, RunDirOption):
    """Says how to reach an agent, on this machine or on another node."""

    inventory: Path | None = inventory_option("the inventory used to reach other nodes")


def uses_local_agent(inventory_path: Path | None, run_dir: Path) -> bool:
    """Return whether to use this machine's agent: no inventory is named, and an agent runs here or `--run-dir` is given.

    Raises PiclusterError if there is neither an agent nor an inventory. `run_dir` is the folder of the agent's socket. An
    agent is assumed, and not asked, if that exists or is not the default.
    """
    if inventory_path is not None:
        return False
    if _has_agent(run_dir):
        return True
    try:
        find_inventory(None)
    except PiclusterError as error:
        raise PiclusterError(f"no agent is running on this machine. Cannot query another node: {error}") from error
    return False


def _has_agent(run_dir: Path) -> bool:
    """Return whether `--run-dir` was given, or an agent has run here since the last boot: its run directory stays."""
    return run_dir != RUN_DIR or run_dir.is_dir()


def ask_node_agent(
    inventory_path: Path | None, run_dir: Path, node: str | None, request: Mapping[str, str]
) -> dict[str, Plain]:
    """Send a request to the agent of the node that the user has named, or else to that of this machine.

    Returns the answer. A named node is reached over SSH, and the local agent by its socket in `run_dir`. Raises
    PiclusterError if no node is named and this machine has no agent.
    """
    if node is not None:
        from picluster.agent.commands.remote_agent import connect_to_agent  # noqa: PLC0415  nodes need no SSH

        with connect_to_agent(inventory_path, node) as ask:
            return ask(request)
    if not _has_agent(run_dir):
        raise PiclusterError("no agent is running on this machine. Specify a node, such as pi3")
    return ask_local_agent(run_dir, request)


def ask_local_agent(run_dir: Path, request: Mapping[str, str]) -> dict[str, Plain]:
    """Send a request to this machine's agent and return its answer. Raises ControlError if that fails.

    `run_dir` is the folder of the agent's socket.
    """
    from picluster.agent.system.control import ask  # noqa: PLC0415  Windows has no agent

    return ask(run_dir, dict(request))


def read_local_status(run_dir: Path) -> AgentStatus:
    """Return the status of this machine's agent. Raises ControlError if none answers.

    `run_dir` is the folder of the agent's socket.
    """
    return read_status(ask_local_agent(run_dir, GetStatus()).get("status"))


def connect_to_local_agent(run_dir: Path) -> Agents:
    """Return a client that reaches the cluster through this machine's agent, and refuses requests for other nodes.

    `run_dir` is the folder of the agent's socket, which is not opened before the first request.
    """
    from picluster.agent.clients.agents import Agents  # noqa: PLC0415  the help does not need it

    def send(node: str | None, request: Mapping[str, str]) -> dict[str, Plain]:
        """Send the request to the local agent. Raises ControlError if `node` names another node."""
        if node is not None and node != (local_node := read_local_status(run_dir).node):
            problem = f"{request.get('service', 'it')} runs on {node}, and this is {local_node}"
            raise ControlError(f"{problem}: run the command on {node}, or on the machine that has the inventory")
        return ask_local_agent(run_dir, request)

    return Agents(send)
