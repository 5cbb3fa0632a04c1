"""For verbs that send requests to an agent: the one of this machine by its control socket, or another one over SSH."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.agent.requests import GetStatus
from picluster.core.model.serialization import Plain
from picluster.core.model.status import AgentStatus, read_status
from picluster.errors import ControlError, PiclusterError
from picluster.inventory.commands.inventory_option import add_inventory_option, find_inventory

if TYPE_CHECKING:
    from picluster.agent.clients.agents import Agents

RUN_DIR = Path("/run/picluster")


def add_run_dir(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--run-dir", type=Path, default=RUN_DIR, help="where the agent's control socket is (default: %(default)s)"
    )


def add_far(parser: argparse.ArgumentParser) -> None:
    add_inventory_option(parser, "for a node that is not this one, the inventory")


def asks_here(arguments: argparse.Namespace) -> bool:
    """Whether to use the agent of this machine: no inventory is named, and an agent runs here or `--run-dir` is given.

    Otherwise `arguments.inventory` is set to the found inventory. Raises PiclusterError if there is neither.
    """
    if arguments.inventory is not None:
        return False
    if _has_agent(arguments):
        return True
    try:
        arguments.inventory = find_inventory(None)
    except PiclusterError as error:
        raise PiclusterError(f"no agent runs on this machine. To ask another one: {error}") from error
    return False


def _has_agent(arguments: argparse.Namespace) -> bool:
    """Whether an agent runs here, or has run since the last boot: the directory of its service stays."""
    run_dir: Path = arguments.run_dir
    return run_dir != RUN_DIR or run_dir.is_dir()


def request_agent(arguments: argparse.Namespace, node: str | None = None, **request: str) -> dict[str, Plain]:
    """Send a request; returns the answer. `node` is another node of the inventory; None: this machine."""
    if node is not None:
        from picluster.agent.commands.remote_agent import ask_there  # noqa: PLC0415

        return ask_there(arguments, node, **request)
    if "node" in arguments and not _has_agent(arguments):
        raise PiclusterError("no agent runs on this machine. Name a node, such as pi3")
    from picluster.agent.system.control import ask  # noqa: PLC0415  Windows has no agent

    run_dir: Path = arguments.run_dir
    return ask(run_dir, request)


def agent_status(arguments: argparse.Namespace) -> AgentStatus:
    """The status of this machine's agent. Raises ControlError if none answers."""
    return read_status(request_agent(arguments, **GetStatus()).get("status"))


def own_agent(arguments: argparse.Namespace) -> Agents:
    """The cluster through the agent of this machine, which takes no requests for other nodes."""
    from picluster.agent.clients.agents import Agents  # noqa: PLC0415  the help does not need it

    def send(node: str | None, request: Mapping[str, str]) -> dict[str, Plain]:
        if node is not None and node != (own := agent_status(arguments).node):
            what = f"{request.get('service', 'it')} runs on {node}, and this is {own}"
            raise ControlError(f"{what}: say it there, or on the machine that has the inventory")
        return request_agent(arguments, **request)

    return Agents(send)
