"""What a node tells HAProxy about a service on it: whether it wants requests.

HAProxy understands these words (`agent-check` in its configuration manual). It keeps the last one if a node does not answer,
so a restart of the companion changes nothing.
"""

from __future__ import annotations

from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, NodeState

READY = "ready up"
"""`ready` ends what the next two began."""
BUSY = "drain"
"""Only clients that have to stay get there."""
LEAVING = "maint"
"""No new request, whoever it is from."""
OPEN = (ServiceState.RUNNING, ServiceState.STARTING)


def readiness(snapshot: ClusterSnapshot, node: str, service: str) -> str:
    """The word for this service on this node."""
    states = [
        other.state for view in snapshot.services if view.name == service for other in view.nodes if other.node == node
    ]
    if states and states[0] not in OPEN:
        return LEAVING
    on_standby = any(other.name == node and other.state is NodeState.STANDBY for other in snapshot.nodes)
    return BUSY if on_standby else READY
