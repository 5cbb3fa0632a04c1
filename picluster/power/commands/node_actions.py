"""The procedure that `reboot` and `shutdown` share: confirm, act on all or some nodes, and report."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from picluster.agent.commands.own_machine import OwnMachineOption, confirm_own_machine, find_own_node
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.console.options import Completion, YesOption, words
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.provision.commands.chosen_nodes import LimitOption, open_inventory, select_nodes
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import (
    Session,
    describe_outcomes,
    exit_code_of_outcomes,
    lock_cluster,
    open_session,
)
from picluster.provision.nodes.pool import Outcome


@frozen_dataclass
class NodeAction:
    """An action on all or some nodes, after a confirmation."""

    verb: str
    question: Callable[[Inventory, Sequence[Node]], str]
    do: Callable[[Session, Sequence[Node]], Mapping[str, Outcome[None]]]
    done: str
    """The result for a node: `is back`."""


class NodeActionOptions(InventoryOption, LimitOption, YesOption, OwnMachineOption):
    """The options that say on which nodes to act, and what is confirmed already."""

    nodes: tuple[str, ...] = words("NODE", completes=Completion.NODES, help="act only on these nodes (default: all nodes)")


def run_node_action(operation: NodeAction, options: NodeActionOptions) -> int:
    """Ask for confirmation, lock the cluster, run the action, and print a line for each node. Return the exit code.

    This machine comes last, and only if all others succeeded, since the action ends this command too.
    """
    path, inventory = open_inventory(options.inventory)
    nodes = select_nodes(inventory, [*options.limit, *(name for word in options.nodes for name in word.split(","))])
    names = [node.name for node in nodes]
    agreed = confirm(operation.question(inventory, nodes), yes=options.yes)
    if not agreed or not confirm_own_machine(inventory, names, options.own_machine, operation.verb):
        show_message("nothing was done")
        return 0
    local_node = find_own_node(inventory)
    with lock_cluster(path, operation.verb), open_session(path, inventory, choose_watcher(nodes)) as session:
        session.ask_for_password(nodes)
        other_nodes = [node for node in nodes if node.name != local_node]
        outcomes = dict(operation.do(session, other_nodes)) if other_nodes else {}
        if len(other_nodes) < len(nodes) and all(outcome.ok for outcome in outcomes.values()):
            outcomes |= operation.do(session, [node for node in nodes if node.name == local_node])
        elif len(other_nodes) < len(nodes):
            show_message(f"{local_node} (this machine) was skipped because another node failed")
    show_lines(*describe_outcomes(outcomes, operation.done))
    return exit_code_of_outcomes(outcomes.values())
