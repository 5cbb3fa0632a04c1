"""Finds out whether the last order to stop or start a service would outlast a power cut of all nodes."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView
from picluster.core.texts.amounts import join_with_and

if TYPE_CHECKING:
    from picluster.agent.clients.agents import Agents

CARD_S = 30.0
"""How long a card may take to complete a write."""
NEXT_ATTEMPT_S = 6.0
"""Within this time a node tries again. The stop itself may have freed its full card."""


@frozen_dataclass
class OrderStorageVerdict:
    """How safely the nodes have stored an order to stop or start services."""

    is_safe: bool = True
    """Whether a majority of the voters has the order on their cards."""
    has_failed: bool = False
    """Whether the order is not safe, for another cause than nodes with an earlier release."""
    warnings: tuple[str, ...] = ()


def await_storage(agents: Agents, services: Collection[str]) -> OrderStorageVerdict:
    """Wait a limited time until each node that is on has stored the stop or start orders for these services, and return
    whether enough cards have them, with warnings. A node that reports a problem gets time for another attempt."""

    def is_decided(snapshot: ClusterSnapshot) -> bool:
        """Tell whether every node that can store orders has either stored them or reported a problem."""
        return not any(
            node.order_storage and not node.order_storage.problem for node in _list_nodes_without_order(snapshot, services)
        )

    def has_no_storage_problem(snapshot: ClusterSnapshot) -> bool:
        """Tell whether none of the nodes that lack the orders reports a problem with storing them."""
        return not any(
            node.order_storage and node.order_storage.problem for node in _list_nodes_without_order(snapshot, services)
        )

    snapshot = agents.wait(is_decided, CARD_S)
    if not has_no_storage_problem(snapshot):
        snapshot = agents.wait(has_no_storage_problem, NEXT_ATTEMPT_S)
    return judge_storage(snapshot, services)


def judge_storage(snapshot: ClusterSnapshot, services: Collection[str]) -> OrderStorageVerdict:
    """Judge whether enough cards have the stop or start orders for these services, with warnings about those that do
    not."""
    quorum = snapshot.quorum
    nodes_without_order = _list_nodes_without_order(snapshot, services)
    older_nodes = [node.name for node in nodes_without_order if node.order_storage is None]
    nodes_with_order = set(quorum.alive) - {node.name for node in nodes_without_order}
    warnings = [
        f"{node.name} has not saved this request ({node.order_storage.problem or 'its card is not responding'}) and keeps "
        "trying. See picluster doctor"
        for node in nodes_without_order
        if node.order_storage
    ]
    if older_nodes:
        warnings.append(f"picluster on {join_with_and(older_nodes)} is too old to save requests. Run picluster upgrade")
    absent_voters = [name for name in quorum.voters if name not in quorum.alive]
    is_safe = quorum.is_held_by(nodes_with_order)
    if absent_voters and (not is_safe or quorum.tie_breaker):
        warnings.append(f"this request has not reached {join_with_and(absent_voters)}. See picluster status")
    if not is_safe:
        warnings.append("too few Pis saved this request, so it may be lost if all Pis are turned off")
    return OrderStorageVerdict(is_safe, not quorum.is_held_by(nodes_with_order.union(older_nodes)), tuple(warnings))


def _list_nodes_without_order(snapshot: ClusterSnapshot, services: Collection[str]) -> list[NodeView]:
    views = [view for view in snapshot.services if view.name in services]
    return [node for node in list_present_nodes(snapshot) if any(node.name not in view.order_stored_on for view in views)]


def list_present_nodes(snapshot: ClusterSnapshot) -> list[NodeView]:
    """Return the nodes that are on: the live voters, and all others that are not silent, gone or still starting."""
    absent_states = (NodeState.SILENT, NodeState.LEFT, NodeState.STARTING)
    return [node for node in snapshot.nodes if node.name in snapshot.quorum.alive or node.state not in absent_states]
