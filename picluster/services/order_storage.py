"""Whether the last order to stop or start a service would outlast a power cut of all nodes."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING

from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView
from picluster.core.texts.amounts import listed

if TYPE_CHECKING:
    from picluster.agent.clients.agents import Agents

CARD_S = 30.0
"""How long a card may pause."""
NEXT_ATTEMPT_S = 6.0
"""Within this time a node tries again. The stop itself may have freed its full card."""


@dataclass(frozen=True, slots=True)
class Stored:
    is_safe: bool = True
    """Whether a majority of the voters has the order on their cards."""
    has_failed: bool = False
    """Whether it is not safe, for another cause than an earlier release."""
    warnings: tuple[str, ...] = ()


def await_storage(agents: Agents, services: Collection[str]) -> Stored:
    """Wait until each node that is on has stored the orders for these services, or cannot."""

    def is_decided(snapshot: ClusterSnapshot) -> bool:
        return not any(node.order_storage and not node.order_storage.problem for node in _lacking(snapshot, services))

    def is_stored(snapshot: ClusterSnapshot) -> bool:
        return not any(node.order_storage and node.order_storage.problem for node in _lacking(snapshot, services))

    snapshot = agents.wait(is_decided, CARD_S)
    if not is_stored(snapshot):
        snapshot = agents.wait(is_stored, NEXT_ATTEMPT_S)
    return judge_storage(snapshot, services)


def judge_storage(snapshot: ClusterSnapshot, services: Collection[str]) -> Stored:
    quorum = snapshot.quorum
    lacking = _lacking(snapshot, services)
    older = [node.name for node in lacking if node.order_storage is None]
    having = set(quorum.alive) - {node.name for node in lacking}
    warnings = [
        f"{node.name} has not stored this order ({node.order_storage.problem or 'its card does not answer'}), and keeps "
        "trying. See picluster doctor"
        for node in lacking
        if node.order_storage
    ]
    if older:
        warnings.append(f"the release on {listed(older)} does not store orders. Run picluster upgrade")
    absent = [name for name in quorum.voters if name not in quorum.alive]
    is_safe = quorum.is_held_by(having)
    if absent and (not is_safe or quorum.tie_breaker):
        warnings.append(f"this order has not reached {listed(absent)}. See picluster status")
    if not is_safe:
        warnings.append("too few cards have this order, so it may be forgotten if all Pis are off")
    return Stored(is_safe, not quorum.is_held_by(having.union(older)), tuple(warnings))


def _lacking(snapshot: ClusterSnapshot, services: Collection[str]) -> list[NodeView]:
    """The nodes that are on, and whose card lacks one of the orders."""
    views = [view for view in snapshot.services if view.name in services]
    return [node for node in list_present_nodes(snapshot) if any(node.name not in view.order_stored_on for view in views)]


def list_present_nodes(snapshot: ClusterSnapshot) -> list[NodeView]:
    away = (NodeState.SILENT, NodeState.LEFT, NodeState.STARTING)
    return [node for node in snapshot.nodes if node.name in snapshot.quorum.alive or node.state not in away]
