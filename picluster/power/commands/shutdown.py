"""Shut down all or some nodes, so that you can unplug them. Nodes that hold an address go last.

    picluster shutdown         shut down the whole cluster
    picluster shutdown pi2     shut down only pi2

The command waits until the nodes stop answering. Before you unplug a Pi, also wait until its green LED has stopped
blinking. See docs/guides/power.md.

Exit code 0: all nodes are down; 1: only some; 2: none.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from picluster.agent.clients.cluster import Cluster
from picluster.core.console.command import Command
from picluster.core.model.inventory import Inventory, Node
from picluster.power.commands.node_actions import NodeAction, NodeActionOptions, run_node_action
from picluster.power.rolling_reboot import shut_down
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.pool import Outcome


def run(options: NodeActionOptions) -> int:
    return run_node_action(NodeAction("shutdown", format_confirmation, shut_down_nodes, "is down"), options)


def format_confirmation(_inventory: Inventory, nodes: Sequence[Node]) -> str:
    names = ",".join(node.name for node in nodes)
    switchable = all(node.power is not None for node in nodes)
    restart_hint = f"`picluster power {names} cycle` brings them back." if switchable else "You must turn them on manually."
    return f"Shut down {names.replace(',', ', ')}? {restart_hint}"


def shut_down_nodes(session: Session, nodes: Sequence[Node]) -> Mapping[str, Outcome[None]]:
    return shut_down(Cluster(session.pool, session.inventory), nodes)


COMMAND = Command(NodeActionOptions, run)
