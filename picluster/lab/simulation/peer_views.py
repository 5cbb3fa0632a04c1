"""What one simulated process has received from its peers: their latest heartbeats, and when they were last heard."""

from __future__ import annotations

from picluster.core.model.membership import PeerView
from picluster.failover.membership.peer_link import silent_after_ns
from picluster.lab.simulation.surroundings import Beat
from picluster.lab.simulation.timeline import NEVER_NS


class PeerViews:
    """Times are of the machine's clock (ns)."""

    def __init__(self) -> None:
        self._views: dict[str, PeerView] = {}
        self._beat_ns: dict[str, int] = {}
        """When the latest heartbeat of each node arrived."""
        self._heard_ns: dict[str, int] = {}
        """When the latest datagram of each node arrived."""

    def heard(self, node: str, now_ns: int) -> None:
        """Any datagram of that node has arrived."""
        self._heard_ns[node] = now_ns

    def learn(self, node: str, now_ns: int, beat: Beat) -> bool:
        """A heartbeat has arrived. Returns whether it changes anything."""
        self._beat_ns[node] = now_ns
        before = self._views.get(node)
        well = beat.fit and not beat.standby
        was_well = before is not None and before.fit and not before.standby
        since_ns = before.well_since_ns if before is not None and well and was_well else now_ns
        self._views[node] = PeerView(beat.fit, beat.standby, beat.holds, since_ns)
        return self._views[node] != before

    def drop_silent(self, now_ns: int, heartbeat_ns: int) -> None:
        """Remove peers that have fallen silent."""
        oldest_ns = now_ns - silent_after_ns(heartbeat_ns)
        for node in [node for node, beat_ns in self._beat_ns.items() if beat_ns < oldest_ns]:
            del self._beat_ns[node], self._views[node]

    def is_silent(self, node: str, now_ns: int, heartbeat_ns: int) -> bool:
        """Whether two heartbeats in a row are missing."""
        return now_ns - self._heard_ns.get(node, -NEVER_NS) > heartbeat_ns * 5 // 2

    def all(self) -> dict[str, PeerView]:
        return dict(self._views)
