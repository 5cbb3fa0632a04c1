"""Move a floating address and its services to another node.

    picluster move web --to pi3            on the holder, or on any machine with the inventory
    picluster move web --to pi3 -i home    the same, for one of several inventories

An address alone does not answer for a few milliseconds. Services keep running while their data is copied, then stop, and
start on the other node. If that node could not run them, or does not get all data, they stay where they are.

Exit code 0: the services answer on that node.
"""

from __future__ import annotations

import argparse
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from picluster.agent.commands.agent_commands import add_far, add_run_dir, asks_here, request_agent
from picluster.agent.requests import Move
from picluster.controller.commands.handover_progress import progress_line
from picluster.errors import ControlError, PiclusterError

START_S = 300.0
"""How long the new holder may take to open the data."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("address", help="the floating address's name, such as web")
    parser.add_argument("--to", required=True, metavar="NODE", help="the new holder")
    parser.add_argument("--force", action="store_true", help="also to a node where a service has failed; no data is lost")
    parser.add_argument("--no-wait", action="store_true", help="return as soon as the move has begun")
    add_far(parser)
    add_run_dir(parser)


def run(arguments: argparse.Namespace) -> int:
    if asks_here(arguments):
        move(arguments, partial(request_agent, arguments))
        return 0
    from picluster.controller.commands.node import holder_of  # noqa: PLC0415  SSH is loaded only if needed

    with holder_of(arguments) as ask:
        move(arguments, ask)
    return 0


def move(arguments: argparse.Namespace, ask: Callable[..., dict[str, Any]]) -> None:
    """`ask` sends a request to the holder's agent. Raises PiclusterError."""
    from picluster.agent.clients.agents import Agents, held_by  # noqa: PLC0415  the help does not need it

    address, to, agents = arguments.address, arguments.to, Agents(lambda _node, request: ask(**request))
    is_there = False
    try:
        agents.ask(None, Move(address, to, arguments.force))
    except PiclusterError:
        with suppress(PiclusterError):  # the refusal says more
            status = agents.status()
            is_there = status.node == to and address in held_by(status) and address not in (status.leaving or {})
        if not is_there:
            raise
    if arguments.no_wait:
        print(f"{address} is on {to} already" if is_there else f"{address} is moving to {to}")
        return
    if not is_there:
        with progress_line() as show:
            agents.until_released(None, [address], show)
    print(f"{address} is on {to} already" if is_there else f"{address} released for {to}", flush=True)
    views = [view for view in agents.snapshot().services if view.address == address and not view.stopped]
    services = [view.name for view in views if not view.is_side_part]
    for name, why in agents.until_answering(to, services, patience_s=START_S, address=address).items():
        raise ControlError(f"{name} does not answer on {to} ({why}). See picluster services logs {name}")
    for name in dict.fromkeys(view.app or view.name for view in views if view.name in services):
        print(f"{name} runs on {to}")
