"""Makes data available to services, and has the voters record whose copy of it is current.

A service that uses a copied volume asks here before it starts, and after it has stopped (`picluster volumes open`, `close`).
`snapshot_copies` and `mirrors` are the two ways to copy.

All this rests on the lease of the service's address (docs/guides/services.md): no other node opens the volume before it has
ended.
"""

from __future__ import annotations

import threading
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from picluster.errors import DataElsewhereError, DiskMissingError, VolumeError, VolumeWaitsError
from picluster.model.containers import Volume, copies_note
from picluster.replication.record import Writer
from picluster.replicator.majority_record import MajorityRecord
from picluster.replicator.mirrors import Mirrors
from picluster.replicator.node import Answer, Node, S
from picluster.replicator.snapshot_copies import SnapshotCopies
from picluster.texts.copies import told_copies

__all__ = ["LOOK_S", "Replicator"]

LOOK_S = 2.0
RETRY_S = 1.0
PATIENCE_S = 50
"""Less than a service may take to start."""


class Replicator:
    def __init__(self, node: Node) -> None:
        self._node = node
        self._record = MajorityRecord(node)
        self._copies = SnapshotCopies(node, self._record)
        self._mirrors = Mirrors(node, self._record)
        self._locks: dict[str, threading.Lock] = defaultdict(threading.Lock)
        """By volume: it is not closed for one service while it is opened for another."""
        self._stopped: set[str] = set()
        """Services that have closed their volumes, though their last processes may still be ending."""
        self._wanted: set[str] = set()
        """Volumes whose services run or start: the others must not be opened by an attempt that has waited meanwhile."""
        self._errors: dict[str, str] = {}
        """By volume, what went wrong at the last look."""
        self._copies_told: dict[str, str] = {}
        self._checked: set[str] = set()
        """Volumes of which this process has found out whether the copy here is current."""

    # ── for services and users ──────────────────────────────────────────────────────────────────────────────────────

    def open(self, name: str, service: str = "") -> str:
        """Make the volume's data available at its path for this service; returns which data that is. Waits for nodes that do
        not answer yet, as long as the lease lasts. Raises VolumeError if this node's copy is not current."""
        node, volume = self._node, self._volume(name)
        end_ns = node.now_ns() + PATIENCE_S * S
        self._wanted.add(name)
        while True:
            try:
                with self._locks[name]:
                    self._stopped.discard(service)
                    about = self._way(volume).open(volume)
                break
            except VolumeWaitsError as error:
                if node.now_ns() >= end_ns or node.lease_ns(name) <= node.now_ns() or name not in self._wanted:
                    raise
                node.tell(f"{name} {error}")
            except (DataElsewhereError, DiskMissingError) as error:
                node.mark(name, str(error))  # before its service fails, which counts for an hour if it lacks nothing
                raise
            threading.Event().wait(RETRY_S)
        try:
            node.fit_owners(volume)
        except OSError as error:
            node.tell(f"{name}: files may belong to another user than before: {error}")
        self._checked.add(name)
        node.mark(name, "")
        node.tell(f"opened {name}: {about}")
        return about

    def close(self, name: str, service: str = "") -> None:
        """The service has stopped. The last one closes the volume; without a name it is closed in any case."""
        volume = self._volume(name)
        with self._locks[name]:
            self._stopped.add(service)
            if service and (others := set(self._node.users(name)) - self._stopped):
                self._node.tell(f"{name} stays open for {', '.join(sorted(others))}")
                return
            self._wanted.discard(name)
            self._way(volume).close(volume)

    def resume(self, name: str) -> None:
        """The data was mounted before this process began: go on if a service may use it, and else unmount it."""
        if self._node.lease_ns(name) > self._node.now_ns():
            self.open(name)
        else:
            self.close(name)

    def accept(self, name: str) -> None:
        """A user wants the copy of this node, though another one had newer data. Raises VolumeError unless this node holds
        the address, so that nobody else writes."""
        volume = self._volume(name)
        self._way(volume).check_copy(volume)
        before = self._record.read(volume)
        self._record.write(volume, Writer(self._node.name, before.turn + 1, before.current), (self._node.name,))
        self._way(volume).accept(volume)
        self._node.mark(name, "")
        self._node.tell(f"a user accepted the copy of {name} here; before, {' and '.join(before.current)} had the newest")

    def move(self, name: str) -> None:
        """A user wants the data of this node on the disk that the inventory names. Raises VolumeError."""
        volume = self._volume(name)
        if volume.mirrored:
            raise VolumeError("a volume with keep = “every write” stays on the card if it began there")
        self._copies.move(volume)

    def strike(self, name: str) -> None:
        """DRBD asks whether it may write without the other node. Raises VolumeError if not."""
        self._mirrors.strike(self._volume(name))

    def discard(self, name: str) -> None:
        """A user gives up the data of this node. Raises VolumeError."""
        self._mirrors.discard(self._volume(name))

    # ── for other nodes ─────────────────────────────────────────────────────────────────────────────────────────────

    def answer(self, request: Answer, pieces: Iterator[bytes]) -> Answer:
        """Raises VolumeError."""
        match request.get("do"):
            case "have" | "offer" | "take":
                return self._copies.fed(self._volume(str(request["volume"])), request, pieces)
            case "accepted" | "discard":
                return self._mirrors.answer(self._volume(str(request["volume"])), request)
        return self._record.answer(request)

    # ── time ────────────────────────────────────────────────────────────────────────────────────────────────────────

    def look(self) -> None:
        """Find out which copies here a service cannot use, so that its address goes to another node."""
        for volume in self._mine():
            error = ""
            try:
                self._note(volume)
            except VolumeWaitsError as waits:
                if volume.name not in self._checked:
                    self._node.mark(volume.name, f"its data {waits}")
                continue  # a voter that cannot be asked proves nothing
            except VolumeError as failed:
                error = str(failed)
                self._node.mark(volume.name, error)
            self._checked.add(volume.name)
            if error != self._errors.get(volume.name, ""):
                self._errors[volume.name] = error
                self._node.tell(f"{volume.name}: {error or 'mended'}")
            with suppress(VolumeError):
                self._note_copies(volume)

    def _note(self, volume: Volume) -> None:
        way = self._way(volume)
        note = way.note(volume)
        if way.is_open(volume):
            note = ""
        elif note is None:
            current = self._record.read(volume).current
            note = "" if self._node.name in current else f"its newest data is on {' and '.join(current)}"
        self._node.mark(volume.name, note)

    def _note_copies(self, volume: Volume) -> None:
        """While there is one copy, the service's state says so."""
        told = told_copies(volume.nodes, self._way(volume).state(volume))
        if told != self._copies_told.get(volume.name, ""):
            self._copies_told[volume.name] = told
            self._node.mark(copies_note(volume.name), told)

    def end(self) -> None:
        """The replicator ends. Volumes that services use stay, and are copied again after its next start."""
        for volume in self._mine():
            with suppress(VolumeError):
                self._way(volume).release(volume)

    def state(self) -> dict[str, Any]:
        """What this node has, for `picluster volumes`."""
        return {volume.name: self._way(volume).state(volume) for volume in self._mine()}

    # ── inside ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _way(self, volume: Volume) -> SnapshotCopies | Mirrors:
        return self._mirrors if volume.mirrored else self._copies

    def _mine(self) -> list[Volume]:
        return [volume for volume in self._node.volumes().values() if self._node.name in volume.nodes]

    def _volume(self, name: str) -> Volume:
        volume = self._node.volumes().get(name)
        if volume is None or self._node.name not in volume.nodes:
            raise VolumeError(f"{self._node.name} has no copy of a volume {name}")
        return volume
