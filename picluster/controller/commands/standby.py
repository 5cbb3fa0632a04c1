"""Put this node, or the named one, on standby: it holds no address, but keeps voting.

    picluster standby pi2    move the addresses and services of pi2 to other nodes

Its addresses move to other nodes. Standby is refused if a service's data cannot be fully copied to another node.
`picluster active` or the next boot ends the standby. See docs/guides/nodes.md.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from picluster.agent.commands.agent_access import AgentOptions, ask_node_agent
from picluster.agent.requests import Standby
from picluster.controller.commands.handover_progress import open_handover_progress
from picluster.core.console.command import Command
from picluster.core.console.options import Completion, flag, word


class StandbyOptions(AgentOptions):
    node: str | None = word(
        "NODE", completes=Completion.NODES, default=None, help="the node to connect to over SSH (default: this machine)"
    )
    no_wait: bool = flag("--no-wait", help="return before the node's addresses have moved")


def run(options: StandbyOptions) -> int:
    """Put this node or the named one on standby, and return the exit code.

    This waits until its addresses have moved, unless `--no-wait` is given.
    """
    if options.node is None:
        enter_standby(
            lambda request: ask_node_agent(options.inventory, options.run_dir, None, request), wait=not options.no_wait
        )
    else:
        from picluster.agent.commands.remote_agent import connect_to_agent  # noqa: PLC0415  SSH is loaded only if needed

        with connect_to_agent(options.inventory, options.node) as ask:
            enter_standby(ask, wait=not options.no_wait)
    print("on standby; to end standby, run `picluster active`")
    return 0


def enter_standby(ask: Callable[[Mapping[str, str]], dict[str, Any]], *, wait: bool) -> None:
    """Put a node on standby and, if `wait` is set, wait until its addresses have moved.

    `ask` sends a request to the node's agent. Raises PiclusterError.
    """
    from picluster.agent.clients.agents import Agents  # noqa: PLC0415  the help does not need it

    if not wait:
        ask(Standby())
        return
    with open_handover_progress() as show:
        Agents(lambda _node, request: ask(request)).put_on_standby(None, show)


COMMAND = Command(StandbyOptions, run)
