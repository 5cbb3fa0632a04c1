"""Brings a volume's last changes to its next holder, from a writer that has lost its lease and is still there.

    the writer has lost its lease     it tells the nodes with a current copy, again and again
    the next holder has heard that,
    or has booted since its last copy it asks the writer before it opens the volume
    the writer is asked               it kills the volume's services, and sends one more snapshot

A writer without power tells nobody anything, so a takeover from it asks nobody. After a boot, a silent writer is waited for
briefly, since it may only boot more slowly.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import closing, suppress

from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume
from picluster.core.model.timing import LAST_WRITER_WAIT_S
from picluster.errors import VolumeError, VolumeWaitsError
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.rules.lineage import is_same_identity
from picluster.volumes.rules.messages import ListSnapshots, NoteLastChanges, ReadRecord, SendLastChanges, TakeSnapshot
from picluster.volumes.rules.record import Record

ANNOUNCEMENT_VALID_S = 10
"""How long a writer's announcement counts. The writer repeats it at each poll, which silent nodes may delay."""
MOST_ATTEMPTS = 3
SILENCE_S = 25
"""A writer that was asked, and sends nothing for so long, is given up. A worn card pauses for less."""


class LastChanges:
    """Sends and fetches the last changes of all volumes of a node that are copied by snapshots."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._announced_ns: dict[tuple[str, str], int] = {}
        """When a writer last announced that it has lost its lease, by volume and writer."""
        self._settled_volumes: set[str] = set()
        """Volumes that were received, opened or seen in use since this process has started."""
        self._arrived_ns: dict[str, int | None] = {}
        """When the last piece arrived, for each volume whose writer was asked; None before the first piece."""
        self._majority_ns: dict[str, int] = {}
        """When the record of each volume could first be read."""

    # ── on the writer ───────────────────────────────────────────────────────────────────────────────────────────────

    def announce(self, volume: Volume, peers: Iterable[str]) -> None:
        """Tell the peers that this node has lost its lease, and may have changes that they lack."""
        for peer in peers:
            with suppress(VolumeError):  # it is told again at the next poll
                self._node.call(peer, NoteLastChanges(volume.name, self._node.name))

    def was_written_here(self, volume: Volume) -> bool:
        """Return whether a service wrote this node's newest data, as opposed to a received snapshot. Raises VolumeError."""
        return self._node.files.position(volume) not in ("", *self._node.files.snapshots(volume))

    def send(self, volume: Volume, successor: str) -> None:
        """Send one last snapshot to the next holder, `successor`, after all services have stopped writing here.

        Nothing is sent unless the data here continues the successor's newest snapshot, which that of an old or new card does
        not. Raises VolumeError or OSError.
        """
        node = self._node
        successor_holding = node.call(successor, ListSnapshots(volume.name))
        names = node.files.snapshots(volume)
        lineage = node.files.lineage(volume)
        is_continued = successor_holding.position in names and is_same_identity(
            successor_holding.lineage.identity, lineage.identity
        )
        if not is_continued or not self.was_written_here(volume):
            return
        turn = node.files.turn(volume)
        name = node.files.snapshot(volume, turn)
        if name != successor_holding.position:
            with closing(node.files.send(volume, name, successor_holding.position)) as stream:
                node.call(
                    successor,
                    TakeSnapshot(volume.name, turn, name, successor_holding.position, lineage=lineage),
                    stream,
                )
            node.log(f"{volume.name}: {successor} takes over with the latest changes")

    # ── on the next holder ──────────────────────────────────────────────────────────────────────────────────────────

    def record_announcement(self, note: NoteLastChanges) -> None:
        """Remember that a writer has just announced last changes of a volume."""
        self._announced_ns[note.volume, note.writer] = self._node.now_ns()

    def settle(self, volume: Volume) -> None:
        """Stop expecting last changes from before the boot or from a transfer, since the volume was received, opened or seen
        in use."""
        self._settled_volumes.add(volume.name)
        self._arrived_ns.pop(volume.name, None)

    def track_arrival(self, volume: Volume, pieces: Iterable[bytes]) -> Iterator[bytes]:
        """Yield the pieces of a snapshot unchanged. If the writer was asked for them, note when each arrives."""
        for piece in pieces:
            if volume.name in self._arrived_ns:
                self._arrived_ns[volume.name] = self._node.now_ns()
            yield piece

    def note_majority(self, volume: Volume) -> None:
        """Remember when a majority of the voters first answered about the volume. The wait for its writer counts from
        then."""
        self._majority_ns.setdefault(volume.name, self._node.now_ns())

    def may_exist(self, volume: Volume) -> bool:
        """Return whether another node may have last changes of the volume for `fetch` to get. This needs no record."""
        is_noted = any(self._has_announced(volume, writer) for writer in volume.nodes)
        return is_noted or self._is_unsettled_since_boot(volume) or volume.name in self._arrived_ns

    def fetch(self, volume: Volume, record: Record) -> None:
        """Ask the volume's previous writer to send its last changes, if it may have any.

        This node has the lease. Nothing is asked unless its own copy is current. If the writer stays silent or the transfer
        fails, this returns without the changes. Raises VolumeWaitsError while the writer may still be booting, or still
        sends.
        """
        node = self._node
        writer = record.writer
        if writer == node.name or writer not in volume.nodes or node.name not in record.current:
            return
        self._raise_if_still_arriving(volume, writer)
        if self._arrived_ns.get(volume.name) is not None:
            return  # that transfer has broken off, and so may every other one
        if not self._is_unsettled_since_boot(volume) and not self._has_announced(volume, writer):
            return
        deadline_ns = node.now_ns() + SILENCE_S * NS_PER_S
        for _ in range(MOST_ATTEMPTS):
            if node.now_ns() >= deadline_ns or not self._is_writer_reachable(volume, writer):
                return
            self._arrived_ns[volume.name] = None
            try:
                node.call(writer, SendLastChanges(volume.name, node.name))
            except VolumeError as error:
                node.log(f"{volume.name}: {writer} has not sent its last changes: {error}")
                self._raise_if_still_arriving(volume, writer)
            else:
                return

    def _raise_if_still_arriving(self, volume: Volume, writer: str) -> None:
        """Raise VolumeWaitsError if a piece of the writer's last changes has arrived recently."""
        arrived_ns = self._arrived_ns.get(volume.name)
        if arrived_ns is not None and self._node.now_ns() < arrived_ns + SILENCE_S * NS_PER_S:
            raise VolumeWaitsError(f"waits for the last changes of {writer}")

    def _is_writer_reachable(self, volume: Volume, writer: str) -> bool:
        """Call the writer, and return whether it answers. Raises VolumeWaitsError while it may still be booting."""
        self.note_majority(volume)
        try:
            self._node.call(writer, ReadRecord(volume.name))  # this request waits for no volume's lock
        except VolumeError as error:
            is_early = self._node.now_ns() < self._majority_ns[volume.name] + LAST_WRITER_WAIT_S * NS_PER_S
            if is_early and self._is_unsettled_since_boot(volume):
                raise VolumeWaitsError(f"waits up to {LAST_WRITER_WAIT_S} s for {writer}, which wrote last") from error
            self._node.log(f"{volume.name}: continuing without {writer}'s latest writes: {error}")
            return False
        return True

    def _is_unsettled_since_boot(self, volume: Volume) -> bool:
        """Return whether this node has booted, and has not received, opened or seen the volume in use since."""
        return self._node.has_booted and volume.name not in self._settled_volumes

    def _has_announced(self, volume: Volume, writer: str) -> bool:
        """Return whether the writer has recently announced last changes of the volume."""
        noted_ns = self._announced_ns.get((volume.name, writer))
        return noted_ns is not None and self._node.now_ns() < noted_ns + ANNOUNCEMENT_VALID_S * NS_PER_S
