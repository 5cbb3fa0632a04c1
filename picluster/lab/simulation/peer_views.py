"""What one simulated process has received from its peers: their latest heartbeats, and when they were last heard."""

from __future__ import annotations

from picluster.core.model.membership import PeerView
from picluster.failover.membership.peer_link import silent_after_ns
from picluster.lab.simulation.surroundings import Beat
from picluster.lab.simulation.timeline import NEVER_NS


class PeerViews:
    """The latest state of each peer. Times are nanoseconds of the machine's own clock."""

    def __init__(self) -> None:
        self._views: dict[str, PeerView] = {}
        self._beat_ns: dict[str, int] = {}
        """When the latest heartbeat of each node arrived."""
        self._heard_ns: dict[str, int] = {}
        """When the latest datagram of each node arrived."""

    def record_datagram(self, node: str, now_ns: int) -> None:
        """Record that a datagram of any kind has arrived from the node."""
        self._heard_ns[node] = now_ns

    def record_heartbeat(self, node: str, now_ns: int, beat: Beat) -> bool:
        """Update the node's view from its heartbeat, and return whether the view has changed. `now_ns` is stored as its last
        heartbeat, and as the time since which it is well, unless it was and stays fit and off standby."""
        self._beat_ns[node] = now_ns
        previous_view = self._views.get(node)
        is_available = beat.fit and not beat.standby
        was_available = previous_view is not None and previous_view.fit and not previous_view.standby
        since_ns = previous_view.well_since_ns if previous_view is not None and is_available and was_available else now_ns
        self._views[node] = PeerView(beat.fit, beat.standby, beat.holds, since_ns)
        return self._views[node] != previous_view

    def drop_silent(self, now_ns: int, heartbeat_ns: int) -> None:
        """Forget the view and the last heartbeat of each peer that has sent none for `SILENT_AFTER_HEARTBEATS` intervals of
        `heartbeat_ns`."""
        oldest_ns = now_ns - silent_after_ns(heartbeat_ns)
        for node in [node for node, beat_ns in self._beat_ns.items() if beat_ns < oldest_ns]:
            del self._beat_ns[node], self._views[node]

    def is_silent(self, node: str, now_ns: int, heartbeat_ns: int) -> bool:
        """Return whether nothing has arrived from the node for so long that two heartbeats in a row are missing.
        `heartbeat_ns` is the interval of heartbeats. A node that was never heard is silent."""
        return now_ns - self._heard_ns.get(node, -NEVER_NS) > heartbeat_ns * 5 // 2

    def copy_views(self) -> dict[str, PeerView]:
        return dict(self._views)
