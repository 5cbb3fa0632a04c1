"""Volumes that two nodes mirror by DRBD: a write is on both disks before a program is told that it is done.

    open     refuse unless this node's copy is current; begin a new turn; promote the disk and mount it
    stale    if the other node falls silent, writes wait until the voters have marked its copy stale
    return   a copy that has caught up is current again
    close    unmount the disk and demote it

A majority decides who may write, but not whose data is the newest. So no write is confirmed that the record could lose: DRBD
asks here before it continues alone, and waits for the answer (man 5 drbd.conf, `fencing resource-and-stonith`). A node
that has lost its lease gets none. Its writes stay unconfirmed until its programs have been killed.
"""

from __future__ import annotations

import threading
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any

from picluster.core.conditions.reasons import Code, encode_reasons, make_reason
from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume
from picluster.core.model.volume_space import Space
from picluster.errors import DataElsewhereError, DataLostError, VolumeError, VolumeWaitsError
from picluster.volumes.daemon.majority_record import MajorityRecord
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.rules.messages import Accepted, AskAccepted, DiscardData
from picluster.volumes.rules.mirror import Mirror
from picluster.volumes.rules.record import Record, RecordWriter

WATCH_S = 0.5
AGAIN_S = 0.3
REFRESH_S = 30
PATH_CHECK_S = 10
NO_DISK = ("Diskless", "Failed")
"""DRBD's states of a disk after an error: it is not used any more."""
DEMOTE_S = 20
"""A disk that cannot be demoted for so long keeps the other node from using it: then this board is reset."""


@dataclass
class OpenMirror:
    """A mirrored volume that a service uses here."""

    volume: Volume
    writer: RecordWriter
    over: threading.Event = field(default_factory=threading.Event)
    """The event that is set when the volume is no longer open."""
    closing: bool = False
    """The disk is being released, and not connected with the other one meanwhile."""
    lock: threading.Lock = field(default_factory=threading.Lock)
    """The lock that is held while the disk's state is read and recorded, so that an old state cannot bring back a copy that
    was marked stale later."""


class Mirrors:
    """All mirrored volumes of a node."""

    def __init__(self, node: LocalNode, record: MajorityRecord) -> None:
        self._node = node
        self._record = record
        self._locks: dict[str, threading.RLock] = defaultdict(threading.RLock)
        self._open_mirrors: dict[str, OpenMirror] = {}
        self._path_checks: dict[str, tuple[int, object]] = {}
        """For each volume, when its path is checked next, and the other addresses that the last check has found."""

    # ── for services ────────────────────────────────────────────────────────────────────────────────────────────────

    def open(self, volume: Volume) -> str:
        """Begin a new turn, promote and mount the mirror, and return a description of its data.

        A thread then watches the mirror, and closes it by force when the lease ends. A mirror that is open already is left
        as it is. Raises VolumeError, for example if this node's copy is not current.
        """
        node = self._node
        disks = self._node.disks
        name = volume.name
        with self._locks[name]:
            if name in self._open_mirrors:
                return "open already"
            mirror = disks.prepare(volume)
            record = self._record.read_to_open(volume)
            self._check_not_lost(volume, record)
            if node.name not in record.current:
                raise DataElsewhereError(make_reason(Code.DATA_ELSEWHERE, " and ".join(record.current)))
            if record.count == 0 and mirror.disk == "Inconsistent":
                if not mirror.is_new:
                    raise VolumeWaitsError(
                        f"waits for {_get_peer(volume, node.name)}: a new volume needs both nodes for its first start"
                    )
                disks.begin(volume)
            open_mirror = OpenMirror(volume, self._record.begin(volume, record))
            self._open_mirrors[name] = open_mirror
            try:
                data_description = disks.open(volume)  # a silent peer is marked stale in the meantime
            except VolumeError:
                del self._open_mirrors[name]
                open_mirror.over.set()
                raise
        threading.Thread(target=self._watch_open_mirror, args=(open_mirror,), daemon=True).start()
        return f"turn {open_mirror.writer.turn}, {data_description}"

    def _check_not_lost(self, volume: Volume, record: Record) -> None:
        """Raise DataLostError if the volume has a record, but both disks are new. The disks get their first data before the
        first record is written."""
        if record.count and self._node.disks.state(volume).is_new:
            raise DataLostError(make_reason(Code.DATA_LOST, volume.name))

    def close(self, volume: Volume) -> None:
        """Unmount and demote the mirror, after its service has stopped or was killed at the end of its lease.

        Raises VolumeError if that still fails after `DEMOTE_S`. If it takes that long and the lease has ended, the board is
        reset. The mirror is forgotten as open, even after a failure.
        """
        with self._locks[volume.name]:
            open_mirror = self._open_mirrors.get(volume.name)
            released = threading.Event()
            if open_mirror is not None:
                open_mirror.closing = True
            threading.Thread(target=self._unblock_release, args=(volume, released), daemon=True).start()
            try:
                self._release_disk(volume)
            finally:
                released.set()
                if open_mirror is not None:
                    open_mirror.over.set()
                    del self._open_mirrors[volume.name]
            if open_mirror is not None:
                self._node.log(f"closed {volume.name}")

    def _release_disk(self, volume: Volume) -> None:
        """Unmount and demote the disk, and retry for up to `DEMOTE_S` seconds. Raises VolumeError after that."""
        deadline_ns = self._node.now_ns() + DEMOTE_S * NS_PER_S
        while True:
            try:
                self._node.disks.close(volume)
            except VolumeError as error:
                self._node.log(f"{volume.name}: {error}")
                if self._node.now_ns() > deadline_ns:
                    raise
            else:
                return
            threading.Event().wait(AGAIN_S)

    def _unblock_release(self, volume: Volume, released: threading.Event) -> None:
        """Resume suspended writes until the disk is released, and reset the board if that takes too long without a lease.

        Unmounting writes, too. If the connection breaks meanwhile, it would wait for ever.
        """
        node = self._node
        deadline_ns = self._node.now_ns() + DEMOTE_S * NS_PER_S
        while not released.wait(AGAIN_S):
            with suppress(VolumeError):
                if node.disks.state(volume).suspended:
                    with suppress(VolumeError):  # without a lease: nobody was told that these writes are done
                        self.mark_peer_stale(volume)
                    node.disks.resume(volume)
            if node.now_ns() > deadline_ns and node.lease_ns(volume.name) <= node.now_ns():
                node.reset(f"the disk of {volume.name} cannot be released")
                return

    def mark_peer_stale(self, volume: Volume) -> None:
        """Have a majority of the voters record that only this node's copy is current, so that writes may continue without
        the other node.

        The call blocks and retries while the lease lasts. Raises VolumeError if this node may not write any more: the mirror
        is not open, its disk has failed, or the lease has ended.
        """
        node = self._node
        peer = _get_peer(volume, self._node.name)
        open_mirror = self._open_mirrors.get(volume.name)
        if open_mirror is None:
            raise VolumeError(f"no service uses {volume.name} here")
        if node.disks.state(volume).disk in NO_DISK:
            raise VolumeError(f"the disk of {volume.name} has failed here, and {peer} is not responding")
        node.log(f"{volume.name}: {peer} is not responding, writes are blocked")
        while not open_mirror.over.is_set() and node.lease_ns(volume.name) > node.now_ns():
            with suppress(VolumeError):
                with open_mirror.lock:
                    self._record.write(volume, open_mirror.writer, (node.name,))
                node.log(f"{volume.name}: current on {node.name} alone, writes continue")
                return
            open_mirror.over.wait(AGAIN_S)
        raise VolumeError(f"this node may no longer write to {volume.name}")

    def send_to(self, volume: Volume, successor: str, report: Callable[[str], None]) -> None:
        """Wait until the copy of the next holder, `successor`, is current before a planned move. `report` gets the progress.
        Raises VolumeError."""
        while (open_mirror := self._open_mirrors.get(volume.name)) is not None:
            mirror = self._node.disks.state(volume)
            if not mirror.is_connected or mirror.peer_disk in NO_DISK:
                raise VolumeError(f"the disk of {successor} is not connected")
            if mirror.peer_disk == "UpToDate" and successor in open_mirror.writer.current:
                return
            report("" if mirror.done_percent is None else f"{mirror.done_percent:.0f} %")
            open_mirror.over.wait(WATCH_S)
        if successor not in self._record.read(volume).current:
            raise VolumeError(f"{successor} is missing the latest changes")

    def check_copy(self, volume: Volume) -> None:
        """Raise VolumeError if this node's copy is incomplete, since it was being replaced by a newer one."""
        if self._node.disks.state(volume).disk == "Inconsistent":
            raise VolumeError(f"the copy of {volume.name} here is incomplete. Restore a backup: picluster restore")

    def accept(self, volume: Volume) -> None:
        """Mark this node's copy as a user's choice, although the peer had newer data. The peer's data is not overwritten
        until a user says so."""
        self._node.disks.accept(volume)

    def start_empty(self, volume: Volume, identity: str) -> None:
        """Begin a mirror again whose data is lost. Only this node can make the file system, so the record says that first.
        Raises VolumeError.

        `identity` is recorded as the ID of the new data, with this node as the only current one. The node must hold the
        lease.
        """
        if self._node.lease_ns(volume.name) <= self._node.now_ns():
            raise VolumeError("run this on the node that holds its address. See picluster status")
        self._record.begin(volume, replace(self._record.read_to_open(volume), current=(self._node.name,), identity=identity))
        self._node.disks.begin(volume)

    def discard(self, volume: Volume) -> None:
        """Tell the peer that its accepted copy may overwrite this node's newer data, which a user gives up. Raises
        VolumeError."""
        self._node.call(_get_peer(volume, self._node.name), DiscardData(volume.name))

    # ── time ────────────────────────────────────────────────────────────────────────────────────────────────────────

    def _watch_open_mirror(self, open_mirror: OpenMirror) -> None:
        """Keep the voters' record up to date while the volume is in use, and close the volume by force when its lease
        ends."""
        node = self._node
        volume = open_mirror.volume
        refresh_ns = 0
        while not open_mirror.over.wait(WATCH_S):
            if node.now_ns() >= node.lease_ns(volume.name):  # the clock first: this thread may pause in between
                node.close_by_force(volume, self.close)
                return
            if node.now_ns() >= refresh_ns:
                refresh_ns = node.now_ns() + REFRESH_S * NS_PER_S
                self._record.refresh(volume, open_mirror.writer)
            with suppress(VolumeError):
                with open_mirror.lock:
                    current = _list_current_nodes(volume, node.name, node.disks.state(volume))
                    has_changed = bool(current) and self._record.write(volume, open_mirror.writer, current)
                if has_changed:
                    node.log(f"{volume.name}: current on {' and '.join(current)}")
                    if current == volume.nodes:
                        node.disks.clear_accepted_mark(volume)

    def check_usability(self, volume: Volume) -> str | None:
        """Connect the disk with the peer's, and return why a service cannot use it, or None if the record decides that.

        A disk that is in use without this process knowing it is opened, or closed by force if there is no lease. Raises
        VolumeError if the data is lost, or if the disk has failed: the peer's is then used meanwhile, through the network.
        """
        if volume.name in self._open_mirrors and self._node.disks.state(volume).disk in NO_DISK:
            raise VolumeError("its disk has failed here")
        mirror = self._node.disks.prepare(volume)
        if mirror.role == "Primary" and volume.name not in self._open_mirrors:
            self._adopt_primary_disk(volume)
            return None
        if mirror.connection == "StandAlone":
            return self._connect(volume)
        if mirror.is_whole and mirror.role == "Secondary":
            self._follow_heartbeats(volume)
        if mirror.is_new:
            self._check_not_lost(volume, self._record.read(volume))
        if mirror.done_percent is not None and mirror.disk != "UpToDate":
            return encode_reasons(make_reason(Code.COPY_INCOMPLETE, f"{mirror.done_percent:.0f}"))
        return None

    def _follow_heartbeats(self, volume: Volume) -> None:
        """Break the connection if two checks in a row find the same other path, as when a cable is back. DRBD would stay on
        Wi-Fi for as long as that works. Both nodes then connect anew."""
        node = self._node
        due_ns, earlier_ends = self._path_checks.get(volume.name, (0, None))
        if node.now_ns() < due_ns:
            return
        ends = None
        with suppress(VolumeError):  # the connection works, even if the agent does not answer
            ends = node.disks.find_new_ends(volume)
        self._path_checks[volume.name] = (node.now_ns() + PATH_CHECK_S * NS_PER_S, ends)
        if ends is not None and ends == earlier_ends:
            node.log(f"{volume.name}: reconnecting, from {ends[0][0]} to {ends[1][0]}")
            try:
                node.disks.break_connection(volume)
            except VolumeError as error:  # the copy is as usable as before
                node.log(f"{volume.name}: {error}")

    def _adopt_primary_disk(self, volume: Volume) -> None:
        """Open a disk that is in use without this process knowing it, or close it by force if there is no lease.

        The replicator has restarted, or could not release the disk. Raises VolumeError.
        """
        with self._locks[volume.name]:
            if self._node.disks.state(volume).role != "Primary" or volume.name in self._open_mirrors:
                return  # a service stopped or started meanwhile
            if self._node.lease_ns(volume.name) > self._node.now_ns():
                self.open(volume)
            else:
                self._node.close_by_force(volume, self.close)

    def _connect(self, volume: Volume) -> str | None:
        """Connect the disk with the peer's. Return an instruction instead if a user has to discard the data here first.

        Only a copy that was marked stale gives way to the other one. Raises VolumeError.
        """
        node = self._node
        peer = _get_peer(volume, self._node.name)
        if (open_mirror := self._open_mirrors.get(volume.name)) is not None:
            if not open_mirror.closing:
                node.disks.connect(volume, gives_way=False)
            return None
        gives_way = node.name not in (record := self._record.read(volume)).current and record.count > 0
        if gives_way and not node.disks.state(volume).is_new:
            try:
                is_peer_accepted = node.call(peer, AskAccepted(volume.name)).accepted
            except VolumeError:
                return None  # it is silent, and there is nothing to connect to
            if is_peer_accepted:
                return f"a user chose older data on {peer}. To delete the data here: picluster volumes discard {volume.name}"
        node.disks.connect(volume, gives_way=gives_way)
        return None

    # ── what it has ─────────────────────────────────────────────────────────────────────────────────────────────────

    def answer(self, volume: Volume, request: AskAccepted | DiscardData) -> Accepted:
        """Tell the peer whether a user has accepted this node's older copy. `DiscardData` clears that mark first."""
        if isinstance(request, DiscardData):
            self._node.disks.clear_accepted_mark(volume)
        return Accepted(self._node.disks.was_accepted(volume))

    def is_open(self, volume: Volume) -> bool:
        return volume.name in self._open_mirrors

    def state(self, volume: Volume) -> dict[str, Any]:
        """Return the mirror's state for `picluster volumes`: whether it is open, and how far it is in sync."""
        open_mirror = self._open_mirrors.get(volume.name)
        mirror = self._node.disks.state(volume)
        state: dict[str, Any] = {
            "open": open_mirror is not None,
            "mirror": _describe_mirror(mirror),
            "done_percent": mirror.done_percent,
        }
        if open_mirror is not None:
            state |= {
                "turn": open_mirror.writer.turn,
                "current": open_mirror.writer.current,
                "identity": open_mirror.writer.identity,
            }
        return state

    def space(self, volume: Volume) -> Space:
        """Return the used and free space of a mirror that is open. Raises VolumeError."""
        return self._node.disks.space(volume)

    def size_mb(self, volume: Volume) -> int:
        """Return the size of the mirror's file, or 0 if it has none."""
        return self._node.disks.size_mb(volume)

    def grow(self, volume: Volume) -> None:
        """Do nothing. A mirrored volume keeps its size, and `up` says so: DRBD's metadata lies at the end of its file."""

    def release(self, volume: Volume) -> None:
        """Disconnect and detach the disk when the replicator ends, unless a service uses it. Raises VolumeError."""
        if volume.name not in self._open_mirrors:
            self._node.disks.release(volume)


def _list_current_nodes(volume: Volume, local_node: str, mirror: Mirror) -> tuple[str, ...]:
    """Return the nodes that have all data while the service runs on `local_node`, or none if that is not known."""
    if mirror.is_whole:
        return volume.nodes
    if mirror.disk == "UpToDate":
        return (local_node,)
    return (_get_peer(volume, local_node),) if mirror.is_connected and mirror.peer_disk == "UpToDate" else ()


def _get_peer(volume: Volume, local_node: str) -> str:
    return next(node for node in volume.nodes if node != local_node)


def _describe_mirror(mirror: Mirror) -> str:
    if mirror.suspended:
        return "writes wait"
    if mirror.is_whole:
        return "complete on both nodes"
    if mirror.done_percent is not None:
        return "is brought up to date"
    return "connected" if mirror.is_connected else "the other node is silent"
