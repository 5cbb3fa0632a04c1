"""The place of an agent, as announced by mDNS."""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.inventory import Role


@frozen_dataclass
class DiscoveredAgent:
    """An agent announced by mDNS. The announcement is not authenticated, and the agent may have ended since."""

    node: str
    cluster: str
    role: Role
    version: str
    endpoints: tuple[Endpoint, ...]
    """Empty when it withdrew its announcement."""
    incarnation: int = 0
    """The run of the node's agent: it distinguishes a restart from two machines with the same name. 0 where it is not
    known."""
