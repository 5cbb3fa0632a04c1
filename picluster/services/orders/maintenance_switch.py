"""Switches maintenance of nodes on or off: one agent gets the request, and spreads it to the others."""

from __future__ import annotations

from collections.abc import Collection

from picluster.agent.clients.agents import Agents
from picluster.agent.requests import Maintenance
from picluster.core.model.snapshot import ClusterSnapshot, NodeView

PATIENCE_S = 10.0
"""How long to wait for the change. Agents send it to each other at once, and repeat it every 1.5 seconds."""


def switch_maintenance(agents: Agents, *, on: bool, nodes: Collection[str] = ()) -> tuple[NodeView, ...]:
    """Switch maintenance on or off for these nodes, or for all if none is named, and return their state afterwards.

    This waits up to `PATIENCE_S` until their agents report the change, and then returns even if they do not. A node that is
    off receives it when it returns. Raises ControlError if the agent refuses. Maintenance begins if `on` is true, and
    otherwise ends.
    """
    agents.ask(None, Maintenance("on" if on else "off", tuple(nodes)))

    def select_nodes(snapshot: ClusterSnapshot) -> tuple[NodeView, ...]:
        """Return the snapshot's views of the named nodes, or of all if none is named."""
        return tuple(node for node in snapshot.nodes if not nodes or node.name in nodes)

    def is_switched(snapshot: ClusterSnapshot) -> bool:
        """Tell whether every selected node that is on reports the requested maintenance state."""
        return all((node.maintenance_s is not None) is on for node in select_nodes(snapshot) if node.uptime_s is not None)

    return select_nodes(agents.wait(is_switched, PATIENCE_S))
