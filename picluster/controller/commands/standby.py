"""Put this node, or the named one, on standby: it holds no address, but keeps voting.

Its addresses move to other nodes. If no other node gets all data of a service, the standby is refused. `picluster active` or
the next boot ends the standby.
"""

from __future__ import annotations

import argparse
from collections.abc import Callable
from functools import partial
from typing import Any

from picluster.agent.commands.agent_commands import add_far, add_run_dir, request_agent
from picluster.agent.requests import Standby
from picluster.controller.commands.handover_progress import progress_line


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("node", nargs="?", help="a node of the inventory, over SSH (default: this one)")
    parser.add_argument("--no-wait", action="store_true", help="return before its addresses have moved")
    add_far(parser)
    add_run_dir(parser)


def run(arguments: argparse.Namespace) -> int:
    if arguments.node is None:
        stand_by(partial(request_agent, arguments), wait=not arguments.no_wait)
    else:
        from picluster.agent.commands.remote_agent import agent_of  # noqa: PLC0415  SSH is loaded only if needed

        with agent_of(arguments, arguments.node) as ask:
            stand_by(ask, wait=not arguments.no_wait)
    print("on standby; `picluster active` ends it")
    return 0


def stand_by(ask: Callable[..., dict[str, Any]], *, wait: bool) -> None:
    """`ask` sends a request to the node's agent. Raises PiclusterError."""
    from picluster.agent.clients.agents import Agents  # noqa: PLC0415  the help does not need it

    if not wait:
        ask(**Standby())
        return
    with progress_line() as show:
        Agents(lambda _node, request: ask(**request)).stand_by(None, show)
