"""Copies volumes between nodes by snapshots: at most the changes of the last seconds are lost when a node dies.

open     refuse unless this node's copy is current; begin a new turn; mount the data
copy     twice within the time that may be lost, send what has changed; strike out copies that are older than that
close    send the last changes, so that a planned move loses nothing; unmount
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from picluster.errors import DataElsewhereError, VolumeError, VolumeWaitsError
from picluster.model.containers import Volume
from picluster.replication.progress import Progress
from picluster.replication.record import Writer
from picluster.replication.snapshots import obsolete, parent_of, sorted_names
from picluster.replicator.majority_record import MajorityRecord
from picluster.replicator.node import Answer, Node, S

__all__ = ["SnapshotCopies"]

REFRESH_S = 30
AGAIN_S = 5.0


@dataclass
class Work:
    """A volume that a service uses here."""

    volume: Volume
    writer: Writer
    base: str = ""
    """The newest snapshot when it was opened: the others have it, or an older one."""
    over: threading.Event = field(default_factory=threading.Event)
    due: threading.Event = field(default_factory=threading.Event)
    """Set when there is something to record before the next look at the data is due."""
    change: threading.Condition = field(default_factory=threading.Condition)
    """Notified of each new look at the data, and of the end."""
    latest: str = ""
    """The newest snapshot."""
    taken_ns: int = 0
    """When it was known to have all data."""
    confirmed_ns: dict[str, int] = field(default_factory=dict)
    """By other node, the age of the data that it has: it has everything until then."""
    there: dict[str, str] = field(default_factory=dict)
    """By other node, its newest snapshot."""

    sending: dict[str, Progress] = field(default_factory=dict)
    """By other node, what is sent to it now."""

    def looked(self, latest: str, taken_ns: int) -> None:
        with self.change:
            self.latest, self.taken_ns = latest, taken_ns
            self.change.notify_all()

    def next_look(self, seen_ns: int) -> tuple[str, int]:
        """Wait until the data was looked at after that time, or the end; returns the newest snapshot and the time."""
        with self.change:
            self.change.wait_for(lambda: self.over.is_set() or self.taken_ns > seen_ns)
            return self.latest, self.taken_ns

    def end(self) -> None:
        with self.change:
            self.over.set()
            self.due.set()
            self.change.notify_all()


class SnapshotCopies:
    """All volumes of a node that are copied by snapshots."""

    def __init__(self, node: Node, record: MajorityRecord) -> None:
        self._node, self._record = node, record
        self._lock = threading.RLock()
        self._open: dict[str, Work] = {}
        self._fed_ns: dict[str, int] = {}
        """By volume, when another node last confirmed that the copy here is current."""

    # ── for services ────────────────────────────────────────────────────────────────────────────────────────────────

    def open(self, volume: Volume) -> str:
        """Raises VolumeError."""
        node, name = self._node, volume.name
        with self._lock:
            if name in self._open:
                return "open already"
            node.files.prepare(volume)
            before = self._record.read(volume)
            if node.name not in before.current:
                raise DataElsewhereError(f"the newest data of {name} is on {' and '.join(before.current)}")
            if before.turn and not node.files.turn(volume):
                self._check_others(volume, before.current)
            writer = Writer(node.name, max(before.turn, node.files.turn(volume)) + 1, before.current)
            self._record.write(volume, writer, before.current)
            base = node.files.snapshots(volume)[-1:]
            about = node.files.open(volume, writer.turn)
            now_ns = node.now_ns()
            others = {other: now_ns for other in writer.current if other != node.name}
            self._open[name] = work = Work(volume, writer, "".join(base), confirmed_ns=others)
        threading.Thread(target=self._copy, args=(work,), daemon=True).start()
        for other in volume.nodes:
            if other != node.name:
                threading.Thread(target=self._feed, args=(work, other), daemon=True).start()
        return f"turn {writer.turn}, {about}"

    def _check_others(self, volume: Volume, current: tuple[str, ...]) -> None:
        """This node should have the data, and has none: its disk was replaced, or its first start failed. Raises VolumeError
        if another node has a copy, or does not answer."""
        for other in volume.nodes:
            if other == self._node.name:
                continue
            try:
                have = self._node.call(other, {"do": "have", "volume": volume.name}, ())["have"]
            except VolumeError as error:
                raise VolumeWaitsError(f"waits for {other}: this node has lost its data") from error
            if have and other in current:
                raise DataElsewhereError(f"its newest data is on {other}")
            if have:
                accept = f"sudo picluster volumes accept {volume.name}"
                raise DataElsewhereError(f"this node has lost its data. On {other}: {accept}")

    def close(self, volume: Volume) -> None:
        """The service has stopped."""
        with self._lock:
            work = self._open.pop(volume.name, None)
        if work is not None:
            work.end()
            with suppress(VolumeError, OSError):
                self._flush(work)
            self._node.tell(f"closed {volume.name}")
        self._node.files.close(volume)

    def _flush(self, work: Work) -> None:
        """Bring the last changes to the nodes that have a copy, as long as the lease lasts."""
        node, volume = self._node, work.volume
        if node.lease_ns(volume.name) <= node.now_ns() or len(volume.nodes) == 1:
            return
        latest = node.files.snapshot(volume, work.writer.turn)
        for other in sorted({*work.writer.current, *work.there} - {node.name}):
            with suppress(VolumeError):
                self._bring(work, other, latest)

    # ── copying ─────────────────────────────────────────────────────────────────────────────────────────────────────

    def _copy(self, work: Work) -> None:
        """Take snapshots, and keep the record of whose copy is current."""
        node, volume, refresh_ns = self._node, work.volume, 0
        while not work.over.is_set():
            if node.lease_ns(volume.name) <= node.now_ns():
                self.close(volume)
                return
            deeds = [self._look_at_data, self._strike, self._tidy]
            if node.now_ns() >= refresh_ns:
                refresh_ns = node.now_ns() + REFRESH_S * S
                deeds.insert(1, self._refresh)
            for deed in deeds:
                try:
                    deed(work)
                except (VolumeError, OSError) as error:  # the others go on: old copies have to be struck out above all
                    node.tell(f"{volume.name}: {error}")
            work.due.wait(volume.copy_s / 2)
            if not work.over.is_set():
                work.due.clear()

    def _look_at_data(self, work: Work) -> None:
        if len(work.volume.nodes) == 1:
            return  # a snapshot would only keep deleted files
        taken_ns = self._node.now_ns()
        work.looked(self._node.files.snapshot(work.volume, work.writer.turn), taken_ns)

    def _tidy(self, work: Work) -> None:
        """Delete snapshots that no difference will rest on."""
        files, volume = self._node.files, work.volume
        needed = [*work.there.values(), work.latest]
        needed += [work.base] if len(work.there) < len(volume.nodes) - 1 else []
        files.delete(volume, obsolete(files.snapshots(volume), needed))

    def _refresh(self, work: Work) -> None:
        """A voter that has missed the record gets it: the next opening may depend on it."""
        self._record.refresh(work.volume, work.writer)

    def _strike(self, work: Work) -> None:
        """Change the record if a copy has become too old, or current again."""
        node = self._node
        oldest_ns = node.now_ns() - work.volume.copy_s * S
        fresh = [name for name in work.volume.nodes if name == node.name or work.confirmed_ns.get(name, 0) > oldest_ns]
        if self._record.write(work.volume, work.writer, tuple(fresh)):
            node.tell(f"{work.volume.name}: current on {', '.join(fresh)}")

    def _feed(self, work: Work, other: str) -> None:
        """Bring the changes to one other node, whenever the data was looked at."""
        said, seen_ns = "there is no copy yet", 0
        while True:
            latest, seen_ns = work.next_look(seen_ns)
            if work.over.is_set():
                return
            try:
                self._bring(work, other, latest)
                work.confirmed_ns[other], work.there[other], problem = seen_ns, latest, ""
            except (VolumeError, OSError) as error:
                problem = str(error)
            if problem != said:
                said = problem
                self._node.tell(f"{work.volume.name}: {problem or f'{other} has a copy'}")
                if not problem:
                    work.due.set()  # the voters should know it at once
            if problem:
                seen_ns = 0
                work.over.wait(min(AGAIN_S, work.volume.copy_s / 2))

    def _bring(self, work: Work, other: str, latest: str) -> None:
        """Raises VolumeError."""
        node, volume = self._node, work.volume
        request = {"volume": volume.name, "turn": work.writer.turn, "name": latest}
        there = node.call(other, {"do": "offer", **request}, ())["have"]
        if latest not in there:
            parent = parent_of(latest, node.files.snapshots(volume), there)
            total_bytes = 0 if parent else node.files.size(volume, latest)
            work.sending[other] = progress = Progress(total_bytes, node.now_ns())
            pieces = _counted(node.files.send(volume, latest, parent), progress)
            try:
                node.call(other, {"do": "take", "parent": parent or "", **request}, pieces)
            finally:
                work.sending.pop(other, None)

    # ── for other nodes ─────────────────────────────────────────────────────────────────────────────────────────────

    def fed(self, volume: Volume, request: Answer, pieces: Iterator[bytes]) -> Answer:
        """Another node has opened the volume, and sends its data. Raises VolumeError."""
        if request["do"] == "have":
            self._node.files.prepare(volume)
            return {"have": self._node.files.snapshots(volume)}
        node, turn, name = self._node, int(request["turn"]), str(request["name"])
        if not sorted_names([name]):
            raise VolumeError(f"{name!r} is no name of a snapshot")
        with self._lock:
            node.files.prepare(volume)
            work = self._open.get(volume.name)
            if turn < node.files.turn(volume) or (work and turn <= work.writer.turn):
                raise VolumeError(f"{node.name} has newer data of {volume.name}")
            if work is not None:
                work.end()
                del self._open[volume.name]
            if request["do"] == "take":
                node.files.receive(volume, name, pieces)
                had_more = node.files.has_more_than(volume, str(request.get("parent", "")))
                if (kept := node.files.set_aside(volume)) and had_more:
                    node.report_kept(volume.name, kept)
            have = node.files.snapshots(volume)
            if name in have:
                node.files.delete(volume, obsolete(have, have[-2:]))
                self._fed_ns[volume.name] = node.now_ns()
        return {"have": have}

    # ── what it has ─────────────────────────────────────────────────────────────────────────────────────────────────

    def is_open(self, volume: Volume) -> bool:
        return volume.name in self._open

    def note(self, volume: Volume) -> str | None:
        """Why a service cannot use the copy here; empty: it can; None: the record tells. Raises VolumeError if its disk is
        gone."""
        if self._lock.acquire(blocking=False):  # otherwise a copy arrives
            try:
                self._node.files.prepare(volume)
                self._node.files.tidy(volume)
            finally:
                self._lock.release()
        age_ns = self._node.now_ns() - self._fed_ns.get(volume.name, -volume.copy_s * S)
        return "" if age_ns < volume.copy_s * S else None

    def state(self, volume: Volume) -> dict[str, Any]:
        """For `picluster volumes`."""
        now_ns, work = self._node.now_ns(), self._open.get(volume.name)
        if work is None:
            fed_ns = self._fed_ns.get(volume.name)
            return {"open": False, "copied_s": None if fed_ns is None else (now_ns - fed_ns) / S}
        ages = {other: (now_ns - at_ns) / S for other, at_ns in work.confirmed_ns.items() if other in work.there}
        sending = {
            other: {"sent_bytes": one.sent_bytes, "percent": one.percent, "left_s": one.left_s(now_ns)}
            for other, one in dict(work.sending).items()
        }
        about = {"turn": work.writer.turn, "current": work.writer.current}
        return {"open": True, **about, "copies_s": ages, "sending": sending}

    def move(self, volume: Volume) -> None:
        """Bring the data of this node from the card to its disk. Raises VolumeError while a service uses it."""
        with self._lock:
            if volume.name in self._open:
                raise VolumeError("a service uses it. Move that to another node, or stop it: picluster services stop NAME")
            self._node.files.move(volume)

    def check_copy(self, volume: Volume) -> None:
        """Only complete copies are kept."""

    def accept(self, volume: Volume) -> None:
        """A user wants the copy here, though another one had newer data: nothing has to be prepared."""

    def release(self, volume: Volume) -> None:
        """The replicator ends. Raises VolumeError."""
        self._node.files.release(volume)


def _counted(pieces: Iterator[bytes], progress: Progress) -> Iterator[bytes]:
    for piece in pieces:
        yield piece
        progress.sent_bytes += len(piece)
