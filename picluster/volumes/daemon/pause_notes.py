"""Tells the other nodes that services are paused here, so that they wait for this node instead of taking over.

The agent cannot say that if it has crashed or hangs, and the executor has no network. A node without power or without its
network tells nothing, so nobody waits for it. A note that is lost or late costs a restart, and no safety.
"""

from __future__ import annotations

import threading
from contextlib import suppress

from picluster.core.measures import NS_PER_S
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
