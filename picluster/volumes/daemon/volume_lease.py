"""Follows the lease under which a volume was opened, across the pauses of its services."""

from __future__ import annotations

import enum

from picluster.core.measures import NS_PER_MS
from picluster.volumes.daemon.node import LocalNode

FREEZING_NS = 600 * NS_PER_MS
"""The executor has so long to freeze the services. Otherwise they are killed here, still well before the lease ends."""


class LeaseState(enum.Enum):
    VALID = enum.auto()
    LATE = enum.auto()
    """The services are paused, or are about to be. The volume stays open."""
    ENDED = enum.auto()
    """The volume has to be closed, also if this node has a new lease: another one may have written in between."""


class VolumeLease:
    def __init__(self, node: LocalNode, volume: str) -> None:
        self._node = node
        self._volume = volume
        self.end_ns = node.lease_ns(volume)
        """The time until which the volume's services may run."""
        self._unfrozen_ns: int | None = None

    def read_state(self) -> LeaseState:
        """Read the lease again, and return whether it is valid, late or has ended. A renewal updates `end_ns`.

        An expired lease is late if the services may pause, and are frozen. They get `FREEZING_NS` for that, from the first
        call that finds them unfrozen. A lease that was interrupted has ended, even if it is renewed.
        """
        node = self._node
        now_ns = node.now_ns()  # the clock first: this thread may pause in between
        end_ns = node.lease_ns(self._volume)
        if now_ns < end_ns:
            if not node.is_unbroken(self._volume, self.end_ns):
                return LeaseState.ENDED
            self.end_ns = end_ns
            self._unfrozen_ns = None
            return LeaseState.VALID
        if not end_ns or not node.may_pause(self._volume):
            return LeaseState.ENDED
        if node.is_frozen(self._volume):
            self._unfrozen_ns = None
            return LeaseState.LATE
        # The time counts from here, since the whole board may have stood still.
        unfrozen_ns = self._unfrozen_ns or now_ns
        self._unfrozen_ns = unfrozen_ns
        return LeaseState.LATE if now_ns < unfrozen_ns + FREEZING_NS else LeaseState.ENDED
