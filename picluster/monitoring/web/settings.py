"""The settings of the HTTP pages, as a frozen value."""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import IPNetwork


@frozen_dataclass
class Http:
    """Where every node serves the status page and the metrics."""

    port: int | None = None
    """The TCP port; None for the number of the agent's UDP port."""
    networks: tuple[IPNetwork, ...] = ()
    """The pages are served only at the node's addresses in these networks, or at all addresses if this is empty."""
    clients: tuple[IPNetwork, ...] = ()
    """The networks that are answered besides private and on-link ones."""
    names: tuple[str, ...] = ()
    """The domains under which the pages answer besides private ones: the owner's, the DNS service's and those of sites."""
