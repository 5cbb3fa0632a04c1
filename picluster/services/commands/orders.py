"""`picluster start`, `stop` and `restart`: sends the owner's order to this node's agent, or to one over SSH."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.agent.clients.agents import Agents
from picluster.agent.commands.agent_access import (
    RunDirOption,
    connect_to_local_agent,
    uses_local_agent,
)
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines
from picluster.core.console.options import Completion, DryRunOption, words
from picluster.core.model.inventory import Inventory
from picluster.errors import InventoryError
from picluster.inventory.apps import refuse_inactive_service, services_named
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.inventory.files import read_inventory
from picluster.services.commands.start_stop import carry_out_order

if TYPE_CHECKING:
    from picluster.provision.commands.ssh_session import Session

NODE_INVENTORY = Path("/etc/picluster/cluster.toml")


class OrderOptions(InventoryOption, DryRunOption, RunDirOption):
    services: tuple[str, ...] = words(
        "NAME",
        required=True,
        completes=Completion.SERVICES,
        if_missing="which service?",
        help="the names of one or more apps or services",
    )


def run(order: str, options: OrderOptions) -> int:
    return send_order(order, options, lambda _session, _names: None)


def send_order(order: str, options: OrderOptions, afterwards: Callable[[Session, Sequence[str]], None]) -> int:
    """Send the order "start", "stop" or "restart" to this node's agent, or to one over SSH. Return the exit code.

    `afterwards` gets the names, unless the command runs on a node.
    """
    if uses_local_agent(options.inventory, options.run_dir):
        agents = connect_to_local_agent(options.run_dir)
        return give_order(agents, _read_node_inventory(), order, options.services, dry_run=options.dry_run)
    from picluster.agent.clients.cluster import Cluster  # noqa: PLC0415  nodes need no SSH
    from picluster.provision.commands.chosen_nodes import open_inventory  # noqa: PLC0415  SSH is loaded where it is wanted
    from picluster.provision.commands.console import choose_watcher  # noqa: PLC0415  SSH is loaded where it is wanted
    from picluster.provision.commands.ssh_session import open_session  # noqa: PLC0415  SSH is loaded where it is wanted
    from picluster.services.health.readiness_wait import fetch_last_lines  # noqa: PLC0415  as above

    path, inventory = open_inventory(options.inventory)
    for name in options.services:
        if "/" in name:  # the nodes know its other name until the next `up`
            refuse_inactive_service(inventory, name)
    with open_session(path, inventory, choose_watcher(inventory.nodes, quiet=True)) as session:
        cluster = Cluster(session.pool, inventory)
        fetch_lines = partial(fetch_last_lines, cluster)
        code = give_order(cluster, inventory, order, options.services, dry_run=options.dry_run, fetch_lines=fetch_lines)
        afterwards(session, options.services)
        return code


def _read_node_inventory() -> Inventory | None:
    """Return this node's copy of the inventory, or None if the user may not read it."""
    try:
        return read_inventory(NODE_INVENTORY)
    except InventoryError:
        return None


def give_order(
    agents: Agents,
    inventory: Inventory | None,
    order: str,
    targets: Sequence[str],
    *,
    dry_run: bool,
    fetch_lines: Callable[[str, str], Sequence[str]] = lambda _node, _unit: (),
) -> int:
    """Start, stop or restart each of these apps and services, wait for it, and print the result.

    Returns the worst exit code. A dry run only prints what it would do. The inventory resolves an app to its services; any
    other target is taken as the name of a service. `order` is `start`, `stop` or `restart`, and is applied to the `targets`
    one after another.
    """
    exit_code = 0
    for target in targets:
        names = [service.name for service in (services_named(inventory, target) if inventory else ())] or [target]
        if dry_run:
            show_lines(f"this would {order} {', '.join(names)}")
        else:
            exit_code = max(exit_code, carry_out_order(agents, order, names, target, fetch_lines))
    return exit_code


START = Command(OrderOptions, partial(run, "start"), only_looks=True)
STOP = Command(OrderOptions, partial(run, "stop"), only_looks=True)
