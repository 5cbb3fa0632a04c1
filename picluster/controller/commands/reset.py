"""Uninstall picluster from a node, and restore the files that it replaced. Service data is kept.

    picluster reset pi3    uninstall picluster from pi3

It asks first, and needs --force if the remaining voters would have no majority. The node stays in the
inventory, so the next `picluster up` would reinstall everything. See docs/guides/uninstall.md.
"""

from __future__ import annotations

from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.health import explain_majority_loss
from picluster.agent.commands.own_machine import OwnMachineOption, confirm_own_machine
from picluster.controller.edits.holdings import collect_used_volumes
from picluster.controller.emptying.commands.survey import fetch_holdings, survey_data_left_behind
from picluster.controller.emptying.left_behind import is_replicated
from picluster.controller.old_addresses.commands.handover import Handover
from picluster.controller.plan.applying import STEPS_S
from picluster.core.console.command import Command
from picluster.core.console.dialogue import confirm, show_message
from picluster.core.console.options import Completion, YesOption, flag, word
from picluster.core.model.inventory import FloatingAddress, Inventory, Node
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.provision.commands.chosen_nodes import open_inventory, select_nodes
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import Session, identify_controller, lock_cluster, open_session
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.node_client import StepCounts, undo_provisioning
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.shell import Shell
from picluster.services.firewall.requests import RemovePacketRules
from picluster.services.old_addresses.ports import find_given_up_address


class ResetOptions(InventoryOption, YesOption, OwnMachineOption):
    node: str = word("NODE", completes=Completion.NODES, help="the node from which to uninstall picluster, such as pi3")
    force: bool = flag("--force", help="continue even if the cluster loses its majority and all addresses go down")


def run(options: ResetOptions) -> int:
    """Ask for confirmation, uninstall picluster from the node, and return the exit code.

    Without `--force`, this is refused if the voters would lose their majority. The code is 2 if uninstalling fails, and 0 if
    it succeeds or is declined.
    """
    path, inventory = open_inventory(options.inventory)
    nodes = select_nodes(inventory, (options.node,))
    [node] = nodes
    with lock_cluster(path, "reset"), open_session(path, inventory, choose_watcher(nodes), accepts_older=True) as session:
        pool = session.pool
        if not options.force:
            require_majority_without(pool, inventory, node)
        left_behind = describe_remaining_data(pool, inventory, node)
        session.watcher.clear_display()
        for line in left_behind:
            show_message(line)
        if floating := find_given_up_address(inventory, node.name):
            show_message(f"{node.name} first gets {floating.address} back. The apps will no longer respond at that address.")
        remark = " Its data stays on it." if left_behind else ""
        is_agreed = confirm(f"Uninstall picluster from {node.name}?{remark}", yes=options.yes)
        if not is_agreed or not confirm_own_machine(inventory, [node.name], options.own_machine, "reset"):
            show_message("nothing was done")
            return 0
        has_own_address = floating is None or _give_address_back(session, floating, is_forced=options.force)

        def uninstall(target: Node, shell: Shell) -> StepCounts:
            send(shell, RemovePacketRules())
            return undo_provisioning(shell, target.name, identify_controller(), pool.prompts.emit)

        outcome = pool.run_on_each(nodes, uninstall, STEPS_S, "uninstalling")[node.name]
        session.watcher.clear_display()
    if outcome.failure is not None:
        show_message(f"{node.name}: {outcome.failure}")
        return 2
    exception = "" if has_own_address else " except for its address"
    print(f"{node.name} is back to its original state{exception} ({outcome.took_s:.1f} s)")
    return 0


def describe_remaining_data(pool: NodePool, inventory: Inventory, node: Node) -> list[str]:
    """No other node is asked, since one that was reset before would want a password."""
    replicated = [volume.name for volume in collect_used_volumes(inventory).values() if is_replicated(volume)]
    return survey_data_left_behind(pool, inventory, node.name, fetch_holdings(pool, [node]), moved=replicated)


def _give_address_back(session: Session, floating: FloatingAddress, *, is_forced: bool) -> bool:
    try:
        Handover(session).give_back_alone(floating)
    except PiclusterError as error:
        if not is_forced:
            raise
        show_message(f"! {floating.was} keeps its current address: {error}")
        return False
    return True


def require_majority_without(pool: NodePool, inventory: Inventory, node: Node) -> None:
    """Raise PiclusterError if the voters would have no majority without this node."""
    if node.name not in inventory.configuration.voters:
        return
    problem = explain_majority_loss(inventory, Cluster(pool, inventory).fetch_agent_reports(), [node.name])
    if problem:
        raise PiclusterError(f"{problem}, so no floating address would respond. Use --force to continue anyway")


COMMAND = Command(ResetOptions, run)
