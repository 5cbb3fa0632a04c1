"""Move a floating address and its services to another node.

    picluster move web --to pi3            on the holder, or on any machine with the inventory
    picluster move web --to pi3 -i home    the same, for one of several inventories
    picluster move --balance               spread the apps over the Pis, one at a time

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
from picluster.controller.commands.handover_progress import await_services, progress_line
from picluster.errors import PiclusterError


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("address", nargs="?", help="the floating address's name, such as web")
    parser.add_argument("--to", metavar="NODE", help="the new holder")
    parser.add_argument("--force", action="store_true", help="also to a node where a service has failed; no data is lost")
    parser.add_argument("--no-wait", action="store_true", help="return as soon as the move has begun")
    parser.add_argument("--balance", action="store_true", help="move apps from the Pis with most to those with fewest")
    parser.add_argument("--dry-run", action="store_true", help="with --balance, only show the moves")
    parser.add_argument("--json", action="store_true", help="with --balance, print the moves as JSON")
    add_far(parser)
    add_run_dir(parser)


def run(arguments: argparse.Namespace) -> int:
    _check_options(arguments)
    if arguments.balance:
        from picluster.controller.commands.balance import balance  # noqa: PLC0415  SSH is loaded only if needed

        return balance(arguments)
    if asks_here(arguments):
        move(arguments, partial(request_agent, arguments))
        return 0
    from picluster.controller.commands.node import holder_of  # noqa: PLC0415  SSH is loaded only if needed

    with holder_of(arguments) as ask:
        move(arguments, ask)
    return 0


def _check_options(arguments: argparse.Namespace) -> None:
    """Raises PiclusterError if they do not fit together."""
    if arguments.balance:
        if arguments.address or arguments.to or arguments.force or arguments.no_wait:
            raise PiclusterError("--balance chooses the moves itself. Leave out the address, --to, --force and --no-wait")
        if asks_here(arguments):
            raise PiclusterError(
                "--balance logs in to several Pis. Run it on the machine with the inventory, or add -i NAME"
            )
    elif not (arguments.address and arguments.to):
        raise PiclusterError("name what moves where, as in picluster move web --to pi3, or run picluster move --balance")
    elif arguments.dry_run or arguments.json:
        raise PiclusterError("--dry-run and --json work only with --balance, so nothing was moved")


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
    for name in await_services(agents, address, to):
        print(f"{name} runs on {to}")
