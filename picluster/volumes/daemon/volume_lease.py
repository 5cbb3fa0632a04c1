"""Follows the lease under which a volume was opened, across the pauses of its services.

The other nodes are told of a pause, so that they wait for this node instead of taking over.
The agent cannot say that if it has crashed or hangs, and the executor has no network. A node without power or without its
network tells nothing, so nobody waits for it. A note that is lost or late costs a restart, and no safety.
"""

from __future__ import annotations

import enum
import threading
from contextlib import suppress

from picluster.core.measures import NS_PER_MS, NS_PER_S
from picluster.errors import VolumeError
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.rules.messages import NotePause

SAME_PAUSE_NS = NS_PER_S // 2
"""The leases of all addresses end together, and one note counts for all of them."""


class PauseNotes:
    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._next_note_ns = 0

    def announce_pause(self, volume: str) -> None:
        """Tell all other nodes, in the background, that services are paused here since the volume's lease is late. Nothing
        is sent if they were just told, or if the storage has failed."""
        node = self._node
        if node.now_ns() < self._next_note_ns or node.failed_since_ns(volume) is not None:
            return
        self._next_note_ns = node.now_ns() + SAME_PAUSE_NS
        peers = {*node.voters(), *(name for copied_volume in node.volumes().values() for name in copied_volume.nodes)}
        for peer in peers - {node.name}:
            threading.Thread(target=self._send_pause_note, args=(peer, volume), daemon=True).start()

    def _send_pause_note(self, peer: str, volume: str) -> None:
        """Tell one peer that services are paused here, and ignore a failure."""
        with suppress(VolumeError):
            self._node.call(peer, NotePause(volume, self._node.name))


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
