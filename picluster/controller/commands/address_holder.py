"""Reaches the agent that holds a floating address, over SSH."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from picluster.agent.clients.cluster import Cluster
from picluster.agent.commands.remote_agent import ask_agent_in_session
from picluster.core.model.inventory import Inventory
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.node_failures import describe_failures_by_reason
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of, services_named
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import open_session


def find_address(path: Path, inventory: Inventory, name: str) -> str:
    """Return the name of the floating address that `name` means, which may also name an app or a service. Raises
    PiclusterError."""
    if inventory.configuration.find_address(name) is not None:
        return name
    if address := next((service.address for service in services_named(inventory, name)), None):
        return address
    raise PiclusterError(f"there is no floating address {name} in {path}")


def refuse_unlisted_node(inventory: Inventory, address: str, node: str) -> None:
    """Raise PiclusterError with the key to edit if the address is an app's own, and the node is not in the app's `nodes`."""
    floating = inventory.configuration.find_address(address)
    if floating and address in apps_of(inventory) and inventory.node(node) and node not in floating.candidate_names:
        raise PiclusterError(
            f"{address} may run only on {join_with_and(floating.candidate_names)}. "
            f"Add {node} to `nodes` in [apps.{address}], and run picluster up"
        )


@contextmanager
def connect_to_holder(
    inventory_path: Path, inventory: Inventory, name: str
) -> Iterator[Callable[[Mapping[str, str]], dict[str, Any]]]:
    """Log in to the nodes, and yield a function that sends a request to the agent that holds the floating address `name`.
    Raises PiclusterError if the address has no holder."""
    with open_session(inventory_path, inventory, choose_watcher(inventory.nodes)) as session:
        cluster = Cluster(session.pool, inventory)
        holder = cluster.fetch_health().holders[name]
        if holder is None:
            silent = "".join(f"\n  {line}" for line in describe_failures_by_reason(cluster.silent_nodes))
            raise PiclusterError(f"{name} has no holder, according to the reachable agents{silent}")
        yield partial(ask_agent_in_session, session, holder)
