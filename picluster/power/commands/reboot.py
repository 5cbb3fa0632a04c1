"""Reboot nodes: all at once, or with --rolling one after the other, so that the floating addresses stay available.

    picluster reboot --rolling     reboot all nodes, one after the other
    picluster reboot pi2           reboot only pi2

With --rolling, nodes that do not vote go first, and address holders last. Each node and its services must be back
before the next node reboots; if not, the remaining nodes are skipped. See docs/guides/up.md.

Exit code 0: all nodes are back; 1: only some; 2: none.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial

from picluster.agent.clients.cluster import Cluster
from picluster.core.console.command import Command
from picluster.core.console.options import flag
from picluster.core.model.inventory import Inventory, Node
from picluster.power.commands.node_actions import NodeAction, NodeActionOptions, run_node_action
from picluster.power.rolling_reboot import reboot_all, reboot_rolling
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.pool import Outcome


class RebootOptions(NodeActionOptions):
    rolling: bool = flag(
        "--rolling", help="reboot one node at a time, so that the addresses stay available (default: all at once)"
    )


def run(options: RebootOptions) -> int:
    rolling = options.rolling
    return run_node_action(
        NodeAction("reboot", partial(format_confirmation, rolling), partial(reboot_nodes, rolling), "is back"), options
    )


def format_confirmation(rolling: bool, inventory: Inventory, nodes: Sequence[Node]) -> str:
    """Return the question that confirms a reboot, with a warning if no floating address would answer meanwhile. With
    `rolling`, the nodes reboot one after the other, and there is never a warning."""
    names = [node.name for node in nodes]
    if rolling:
        return f"Reboot {', '.join(names)} one at a time?"
    configuration = inventory.configuration
    remaining_voters = [voter for voter in configuration.voters if voter not in names]
    keeps_quorum = configuration.has_quorum(remaining_voters)
    outage_warning = "" if keeps_quorum else " at once (all floating addresses go down; --rolling avoids this)"
    return f"Reboot {', '.join(names)}{outage_warning}?"


def reboot_nodes(rolling: bool, session: Session, nodes: Sequence[Node]) -> Mapping[str, Outcome[None]]:
    cluster = Cluster(session.pool, session.inventory)
    return reboot_rolling(cluster, nodes) if rolling else reboot_all(cluster, nodes)


COMMAND = Command(RebootOptions, run)
