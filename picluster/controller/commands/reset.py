"""Uninstall picluster from a node, and restore the files that it replaced. The data of services is kept.

It asks first, and needs --force if the remaining voters would have no majority. The node stays in the
inventory, so `picluster up` installs everything again. See docs/guides/uninstall.md.
"""

from __future__ import annotations

import argparse

from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.health import spared
from picluster.agent.commands.own_machine import add_own_machine, own_agreed
from picluster.controller.plan.up import STEPS_S
from picluster.core.console.dialogue import confirmed, show_message
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import add_inventory_option
from picluster.provision.commands.chosen_nodes import chosen, opened
from picluster.provision.commands.console import watcher_for
from picluster.provision.commands.ssh_session import add_yes, alone, open_session, who
from picluster.provision.nodes.node_client import Applied, undo
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.shell import Shell


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("node", help="such as pi3")
    add_inventory_option(parser)
    parser.add_argument("--force", action="store_true", help="continue even if the majority, and so every address, is lost")
    add_yes(parser)
    add_own_machine(parser)


def run(arguments: argparse.Namespace) -> int:
    path, inventory = opened(arguments)
    [node] = nodes = chosen(inventory, (arguments.node,))
    with alone(path, "reset"), open_session(path, inventory, watcher_for(nodes)) as opened_session:
        pool = opened_session.pool
        if not arguments.force:
            refuse_to_break(pool, inventory, node)
        opened_session.watcher.leave()
        agreed = confirmed(f"Uninstall picluster from {node.name}?", arguments)
        if not agreed or not own_agreed(inventory, [node.name], arguments, "reset"):
            show_message("nothing was done")
            return 0

        def task(one: Node, shell: Shell) -> Applied:
            return undo(shell, one.name, who(), pool.prompts.emit)

        outcome = pool.each(nodes, task, STEPS_S, "uninstalling")[node.name]
        opened_session.watcher.leave()
    if outcome.failure is not None:
        show_message(f"{node.name}: {outcome.failure}")
        return 2
    print(f"{node.name} is as it was before, after {outcome.took_s:.1f} s")
    return 0


def refuse_to_break(pool: NodePool, inventory: Inventory, node: Node) -> None:
    if node.name not in inventory.configuration.voters:
        return
    why_not = spared(inventory, Cluster(pool, inventory).accounts(), [node.name])
    if why_not:
        raise PiclusterError(f"{why_not}, so no floating address would answer. --force does it anyway")
