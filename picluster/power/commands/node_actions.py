"""For commands that act on all or some nodes after a confirmation, such as `reboot`."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from picluster.agent.commands.own_machine import add_own_machine, own_agreed, own_node
from picluster.core.console.dialogue import confirmed, show_lines, show_message
from picluster.core.model.inventory import Inventory, Node
from picluster.inventory.commands.inventory_option import add_inventory_option
from picluster.provision.commands.chosen_nodes import add_limit, chosen, opened
from picluster.provision.commands.console import watcher_for
from picluster.provision.commands.ssh_session import Session, add_yes, alone, open_session, outcome_lines, success
from picluster.provision.nodes.pool import Outcome


@dataclass(frozen=True, slots=True)
class Action:
    """An action on all or some nodes, after a confirmation."""

    verb: str
    question: Callable[[Inventory, Sequence[Node]], str]
    do: Callable[[Session, Sequence[Node]], Mapping[str, Outcome[None]]]
    done: str
    """The result for a node: `is back`."""


def add_nodes(parser: argparse.ArgumentParser) -> None:
    """Add the options of such an action."""
    add_inventory_option(parser)
    add_limit(parser)
    add_yes(parser)
    add_own_machine(parser)


def carry_out(operation: Action, arguments: argparse.Namespace) -> int:
    """Ask, lock the cluster, run the action, and print a line for each node; returns the exit code. This machine comes
    last, and only if all others succeeded, since the action ends this command too."""
    path, inventory = opened(arguments)
    nodes = chosen(inventory, arguments.limit)
    names = [node.name for node in nodes]
    agreed = confirmed(operation.question(inventory, nodes), arguments)
    if not agreed or not own_agreed(inventory, names, arguments, operation.verb):
        show_message("nothing was done")
        return 0
    own = own_node(inventory)
    with alone(path, operation.verb), open_session(path, inventory, watcher_for(nodes)) as session:
        session.ask_for_password(nodes)
        others = [node for node in nodes if node.name != own]
        outcomes = dict(operation.do(session, others)) if others else {}
        if len(others) < len(nodes) and all(outcome.ok for outcome in outcomes.values()):
            outcomes |= operation.do(session, [node for node in nodes if node.name == own])
        elif len(others) < len(nodes):
            show_message(f"{own}, this machine, was left as it is, since not all others succeeded")
    show_lines(*outcome_lines(outcomes, operation.done))
    return success(outcomes.values())
