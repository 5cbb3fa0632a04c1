"""Take this node, or the named one, off standby so that it may hold addresses again.

    picluster active pi2    take pi2 off standby

Addresses that moved away stay where they are, unless `failback` is set. See docs/guides/nodes.md.
"""

from __future__ import annotations

from picluster.agent.commands.agent_access import AgentOptions, ask_node_agent
from picluster.agent.requests import Activate
from picluster.core.console.command import Command
from picluster.core.console.options import Completion, word


class ActiveOptions(AgentOptions):
    node: str | None = word(
        "NODE", completes=Completion.NODES, default=None, help="the node to connect to over SSH (default: this machine)"
    )


def run(options: ActiveOptions) -> int:
    """Ask the node's agent to end its standby, and return the exit code."""
    ask_node_agent(options.inventory, options.run_dir, options.node, Activate())
    print("active")
    return 0


COMMAND = Command(ActiveOptions, run)
