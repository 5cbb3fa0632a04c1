"""Tells planned absences of nodes from faults. A snapshot alone cannot: it says nothing of a node that is gone."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView
from picluster.core.texts.maintenance import FORGOTTEN_S
from picluster.notifications.rules.alert import PLANNED_S

BOOT_S = 180.0
"""How much later than this node another one may boot."""


def is_alive(node: NodeView) -> bool:
    return node.uptime_s is not None


def absent_nodes(snapshot: ClusterSnapshot) -> list[NodeView]:
    """The nodes that no living node receives anything from."""
    heard = {
        other.name
        for node in snapshot.nodes
        for other, loss in zip(snapshot.nodes, node.hears, strict=False)
        if loss is not None
    }
    return [node for node in snapshot.nodes if node.state is NodeState.LEFT or not (is_alive(node) or node.name in heard)]


class Absences:
    def __init__(self, known: Iterable[str] = ()) -> None:
        self.known = set(known)
        """The nodes that were ever alive. Others are still being set up."""
        self._excused_s: dict[str, float] = {}

    def observe(self, snapshot: ClusterSnapshot, stopped: Collection[str]) -> None:
        """`stopped` are the nodes whose notifier has announced its stop, in case the agent's last heartbeat gets lost."""
        for node in snapshot.nodes:
            if is_alive(node):
                self.known.add(node.name)
                self._excused_s[node.name] = 0.0 if node.maintenance_s is None else FORGOTTEN_S
            elif node.state is NodeState.LEFT or node.name in stopped:
                self._excused_s[node.name] = max(self.excused_s(node.name), PLANNED_S)

    def excused_s(self, node: str) -> float:
        """How long it may be absent without a message; 0 if it vanished without notice."""
        return self._excused_s.get(node, BOOT_S if node in self.known else PLANNED_S)
