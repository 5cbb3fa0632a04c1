"""Reaches the agent that holds a floating address, over SSH, and lets further nodes hold it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.health import explain_missing_holder, judge_cluster_health
from picluster.agent.commands.remote_agent import ask_agent_in_session
from picluster.controller.cluster.more_nodes import list_further_nodes
from picluster.core.balance import PlannedMove
from picluster.core.conditions.fitness import ServiceFitness, judge_fitness
from picluster.core.console.dialogue import confirm
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode
from picluster.core.model.snapshot import ClusterSnapshot, NodeState
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.node_failures import describe_failures_by_reason
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of, services_named
from picluster.provision.commands.ssh_session import Session

REPORT_S = 30.0
"""How long a node may take to report an app that it has just got. The move then sends it the data."""


def find_address(path: Path, inventory: Inventory, name: str) -> str:
    """Return the name of the floating address that `name` means, which may also name an app or a service. Raises
    PiclusterError."""
    if inventory.configuration.find_address(name) is not None:
        return name
    if address := next((service.address for service in services_named(inventory, name)), None):
        return address
    raise PiclusterError(f"there is no floating address {name} in {path}")


def is_addition_needed(inventory: Inventory, address: str, node: str) -> bool:
    """Tell whether the node lacks only a place in the `nodes` of the address's apps.

    Raises PiclusterError with the key to edit if the address is an app's own, and the node would need more than that.
    """
    if node in list_further_nodes(inventory, address):
        return True
    floating = inventory.configuration.find_address(address)
    if floating and address in apps_of(inventory) and inventory.node(node) and node not in floating.candidate_names:
        raise PiclusterError(
            f"{address} may run only on {join_with_and(floating.candidate_names)}. "
            f"Add {node} to `nodes` in [apps.{address}], and run picluster up"
        )
    return False


def offer_node(session: Session, address: str, node: str, *, yes: bool) -> bool | None:
    """Ask, and add the node to the `nodes` that the address's apps need. Raises PiclusterError.

    Returns whether all Pis have the change, or None if the user declines.
    """
    cluster = Cluster(session.pool, session.inventory)
    snapshot = cluster.fetch_snapshot()
    if not any(view.name == node and view.state in (NodeState.READY, NodeState.HOLDER) for view in snapshot.nodes):
        raise PiclusterError(f"{node} is not ready to take an app, so nothing was changed. See picluster status")
    services = session.inventory.services_of(address, RunMode.ONCE)
    apps = tuple(dict.fromkeys(service.app_name for service in services))
    replica = ", and give it a replica of the data" if any(service.volumes for service in services) else ""
    session.watcher.clear_display()
    if not confirm(f"Add {node} to the `nodes` of {join_with_and(apps)} in {session.path}{replica}?", yes=yes):
        return None
    from picluster.controller.cluster.commands.unused_nodes import use_more_nodes  # noqa: PLC0415  this loads all of `up`

    is_complete = use_more_nodes(session, [PlannedMove(address, apps, "", node, 0)])

    def is_ready(current: ClusterSnapshot) -> bool:
        fitnesses = (judge_fitness(view, node) for view in current.services if view.address == address)
        return not {ServiceFitness.UNABLE, ServiceFitness.UNREPORTED}.intersection(fitnesses)

    cluster.wait(is_ready, REPORT_S)
    return is_complete


def connect_to_holder(session: Session, name: str) -> Callable[[Mapping[str, str]], dict[str, Any]]:
    """Return a function that sends a request to the agent that holds the floating address `name`. Raises PiclusterError if
    no holder can be asked."""
    cluster = Cluster(session.pool, session.inventory)
    reports = cluster.fetch_agent_reports()
    holder = judge_cluster_health(session.inventory, reports).holders[name]
    if holder is None:
        silent = "".join(f"\n  {line}" for line in describe_failures_by_reason(cluster.silent_nodes))
        raise PiclusterError(explain_missing_holder(reports, name) + silent)
    return partial(ask_agent_in_session, session, holder)
