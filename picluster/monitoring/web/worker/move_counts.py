"""Keeps the counters of all nodes equal, since Prometheus asks whichever node holds the address
(`picluster.monitoring.web.counters`)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress

from picluster.core.model.inventory import Inventory
from picluster.core.model.serialization import Plain
from picluster.core.model.snapshot import ClusterSnapshot, NodeState
from picluster.errors import ControlError, PowerError
from picluster.monitoring.web.settings import Http

COUNTERS = "/counters.json"
MOST_TRIES = 10
"""How often the other nodes are asked after the start. If none answers, they serve no pages or run an older version."""
REACHABLE_STATES = frozenset({NodeState.HOLDER, NodeState.READY, NodeState.STANDBY, NodeState.DEGRADED, NodeState.WITNESS})
Fetch = Callable[[str, int], Mapping[str, Plain]]
"""Fetches the counters of the node at this host and port. Raises PowerError if it does not answer."""


class CounterSync:
    """Fetches the counters of other nodes after the start of this node, and when it has taken an address."""

    def __init__(self, name: str, inventory: Inventory, http: Http, fetch: Fetch) -> None:
        self._name = name
        self._fetch = fetch
        self._ports = {node.name: http.port or node.port for node in inventory.nodes}
        self._tries = MOST_TRIES if len(self._ports) > 1 else 0
        self._held: frozenset[str] = frozenset()

    @property
    def settled(self) -> bool:
        """Whether no request for other nodes' counters is due until the next event."""
        return not self._tries

    def fetch_if_due(self, take_snapshot: Callable[[], ClusterSnapshot], adopt: Callable[[Plain], None]) -> None:
        """Fetch the other nodes' counters if this node has just started or taken an address, and pass each answer to
        `adopt`. A failed fetch uses up one of the remaining tries, and a successful one clears them. ControlError is
        ignored."""
        with suppress(ControlError):
            snapshot = take_snapshot()
            held = frozenset(floating.name for floating in snapshot.addresses if floating.holder == self._name)
            if held - self._held:
                self._tries = self._tries or 1
            self._held = held
            if self._tries:
                self._tries = 0 if self._fetch_from_peers(snapshot, adopt) else self._tries - 1

    def _fetch_from_peers(self, snapshot: ClusterSnapshot, adopt: Callable[[Plain], None]) -> bool:
        """Fetch the counters of each reachable peer, pass them to `adopt`, and return whether any peer answered."""
        answered = False
        for node in snapshot.nodes:
            port = self._ports.get(node.name)  # None: the agent has read a newer inventory
            if port is not None and node.name != self._name and node.state in REACHABLE_STATES and node.endpoint:
                host = node.endpoint.rpartition(":")[0].strip("[]")
                with suppress(PowerError):
                    adopt(dict(self._fetch(host, port)))
                    answered = True
        return answered
