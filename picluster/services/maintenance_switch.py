"""Switches maintenance of nodes on or off: one agent gets the request, and spreads it to the others."""

from __future__ import annotations

from collections.abc import Collection

from picluster.agent.clients.agents import Agents
from picluster.agent.requests import Maintenance
from picluster.core.model.snapshot import ClusterSnapshot, NodeView

PATIENCE_S = 10.0
"""Agents send each change to each other at once, and repeat it every 1.5 seconds."""


def maintain(agents: Agents, *, on: bool, nodes: Collection[str] = ()) -> tuple[NodeView, ...]:
    """These nodes, or all if none is named, as they are when their agents have received the change. A node that is off
    receives it when it returns. Raises ControlError if the agent refuses."""
    agents.ask(None, Maintenance("on" if on else "off", tuple(nodes)))

    def meant(snapshot: ClusterSnapshot) -> tuple[NodeView, ...]:
        return tuple(node for node in snapshot.nodes if not nodes or node.name in nodes)

    def done(snapshot: ClusterSnapshot) -> bool:
        return all((node.maintenance_s is not None) is on for node in meant(snapshot) if node.uptime_s is not None)

    return meant(agents.wait(done, PATIENCE_S))
