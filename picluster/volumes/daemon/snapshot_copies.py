"""Copies volumes between nodes by snapshots: at most the changes of the last seconds are lost when a node dies.

    open      refuse unless this node's copy is current; begin a new turn; mount the data; start a `Sender`
    close     unmount; the sender sends the last changes
    receive   take the snapshots of the node that has opened the volume

Each volume has its own locks, and a transfer holds none that opening needs.
"""

from __future__ import annotations

import threading
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume
from picluster.core.model.volume_space import Space
from picluster.errors import DataElsewhereError, VolumeError, VolumeFullError
from picluster.volumes.daemon.copy_checks import CopyChecks
from picluster.volumes.daemon.last_changes import LastChanges
from picluster.volumes.daemon.majority_record import MajorityRecord
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.daemon.snapshot_sender import Sender, read_confirmed_times
from picluster.volumes.daemon.volume_lease import LeaseState, PauseNotes
from picluster.volumes.migrations import choose_identity
from picluster.volumes.rules.damage import UnknownTurnError
from picluster.volumes.rules.kept_names import DAMAGED, WITHIN_KEEP
from picluster.volumes.rules.lineage import Holding, Lineage, is_loss_within_keep, is_same_identity
from picluster.volumes.rules.messages import (
    ListSnapshots,
    Noted,
    NoteLastChanges,
    OfferSnapshot,
    SendLastChanges,
    Snapshots,
    TakeSnapshot,
)
from picluster.volumes.rules.record import Record
from picluster.volumes.rules.send_streams import unpack_pieces
from picluster.volumes.rules.snapshots import list_obsolete_snapshots, sort_snapshot_names, turn_of
from picluster.volumes.rules.space_ranks import (
    LEAST_OTHER_HOLDERS,
    Concession,
    Rank,
    SpaceFailures,
    decide_concession,
    rank_copy,
)

ROOM_FOR_TWO_PERCENT = 30
STARTING_S = 20
"""How long after its opening a volume has the card without a limit, and reads what is in the page cache."""


class SnapshotCopies:
    """All volumes of a node that are copied by snapshots."""

    sender_kind = Sender

    def __init__(self, node: LocalNode, record: MajorityRecord) -> None:
        self._node = node
        self._record = record
        self._locks: dict[str, threading.RLock] = defaultdict(threading.RLock)
        """A lock for each volume, held while it is mounted, opened or closed, and while its data is replaced."""
        self._receiving: dict[str, threading.Lock] = defaultdict(threading.Lock)
        self._senders: dict[str, Sender] = {}
        """The sender of each volume's last turn here, which may have ended."""
        self._last_changes = LastChanges(node)
        self._checks = CopyChecks(node, self._last_changes.settle)
        self._pause_notes = PauseNotes(node)
        self._spool_problems: dict[str, str] = {}
        self._space_failures: dict[str, SpaceFailures] = {}
        self._received_ns: dict[str, int] = {}
        """When another node last confirmed that this node's copy is current, by volume."""

    # ── for services ────────────────────────────────────────────────────────────────────────────────────────────────

    def open(self, volume: Volume) -> str:
        """Fetch the previous writer's last changes, mount the volume and start copying it. Return a description of the data.

        An open volume is left as it is, unless its lease was interrupted: then its services are killed and it is closed
        first. Raises VolumeError, for example if this node's copy is not current.
        """
        node = self._node
        name = volume.name
        if (earlier_sender := self._senders.get(name)) is not None and not node.is_unbroken(
            name, earlier_sender.lease.end_ns
        ):
            self._close_by_force(volume, earlier_sender)
        if not self.is_open(volume) and self._last_changes.may_exist(volume) and node.now_ns() < node.lease_ns(name):
            self._last_changes.fetch(volume, self._record.read(volume))  # without the lock, which receiving needs
        return self._open_own_copy(volume)

    def _open_own_copy(self, volume: Volume) -> str:
        """Check and mount the copy as it is on this node, and start or resume its sender. Return a description of the turn
        and the data. Raises VolumeError."""
        node = self._node
        name = volume.name
        with self._locks[name]:
            if self.is_open(volume):
                return "open already"
            node.files.prepare(volume)
            self._apply_spool(volume)
            node.check_place(volume)  # only now can the version of its data be read
            record, local_holding = self._check_copy(volume, self._record.read_to_open(volume), is_urgent=True)
            last_sender = self._senders.get(name)
            if last_sender is not None and (record.turn, record.writer) != (last_sender.writer.turn, node.name):
                last_sender.end()
                last_sender = None
            complete_nodes = last_sender.list_complete_peers() if last_sender else (record.writer,)
            if last_sender is not None and last_sender.reopen():
                return f"turn {record.turn}, {self._mount(volume, last_sender)}"
            inherited_times = read_confirmed_times(node, volume, record)
            identities = (record.identity, local_holding.lineage.identity, self._checks.get_peer_identity(volume))
            record = replace(record, identity=choose_identity(*identities))
            writer = self._record.begin(volume, record, node.files.turn(volume))
            lineage = local_holding.lineage.continue_from(local_holding.position, writer.identity, record.turn)
            node.files.note_lineage(volume, lineage)
            sender = self.sender_kind(node, self._record, volume, writer)
            data_description = self._mount(volume, sender)
            self._checks.trust(volume)
            self._last_changes.settle(volume)
            self._senders[name] = sender
            sender.assume_confirmed(inherited_times | dict.fromkeys(complete_nodes, node.now_ns()))
            sender.start(lambda state: self._handle_lease_loss(volume, sender, state))
        return f"turn {writer.turn}, {data_description}"

    def _apply_spool(self, volume: Volume) -> None:
        """Turn the spooled snapshot into a real one. Raises DataElsewhereError if that fails: a service starts from the
        older base only if a user accepts that."""
        try:
            self._node.files.apply_spool(volume)
        except VolumeError as error:
            self._received_ns.pop(volume.name, None)
            if str(error) != self._spool_problems.get(volume.name):
                self._spool_problems[volume.name] = str(error)
                self._node.log(f"{volume.name}: {error}")
            raise DataElsewhereError(make_reason(Code.NEWEST_DATA_LOST, self._node.name, volume.name)) from error

    def _check_copy(self, volume: Volume, record: Record, *, is_urgent: bool) -> tuple[Record, Holding]:
        """Return the valid record and what this node has. If no service may use the copy, forget its last confirmation and
        raise VolumeError.

        `is_urgent` means that a service is waiting to start, so the other nodes are asked in fewer cases.
        """
        try:
            return self._checks.check(volume, record, is_urgent=is_urgent)
        except VolumeError:
            self._received_ns.pop(volume.name, None)
            raise

    def _mount(self, volume: Volume, sender: Sender) -> str:
        """Mount the volume for the sender's turn, and return a description of the data. A failure ends the sender."""
        try:
            return self._node.files.open(volume, sender.writer.turn)
        except (VolumeError, OSError):
            sender.end()
            raise

    def close(self, volume: Volume) -> None:
        """Unmount the volume after its service has stopped, and have the last changes sent if the lease lasts. Raises
        VolumeError."""
        node = self._node
        with self._locks[volume.name]:
            has_lease = node.lease_ns(volume.name) > node.now_ns()
            try:
                if has_lease and volume.name not in self._senders and node.files.is_mounted(volume):
                    self._open_own_copy(volume)  # an earlier process had opened it, and the last changes have to be sent
            finally:
                if self.is_open(volume):
                    node.log(f"closed {volume.name}")
                if (sender := self._senders.get(volume.name)) is not None:
                    if has_lease:
                        sender.close()
                    else:
                        sender.end()
                node.files.close(volume)

    def _handle_lease_loss(self, volume: Volume, sender: Sender, state: LeaseState) -> None:
        """Tell the other nodes that the volume's lease is late or has ended. If it has ended, close the volume by force."""
        if state is LeaseState.LATE:
            self._pause_notes.announce_pause(volume.name)
        threading.Thread(target=self._announce_last_changes, args=(volume,), daemon=True).start()
        if state is LeaseState.ENDED:
            try:
                self._close_by_force(volume, sender)
            except VolumeError as error:
                self._node.log(f"{volume.name}: {error}")

    def _close_by_force(self, volume: Volume, sender: Sender | None, *, is_taken: bool = False) -> None:
        """End the sender's turn and, if the volume is open, kill its services and unmount it. Without a sender, the turn is
        that of an earlier process. Raises VolumeError."""
        with self._locks[volume.name]:
            was_open = self._node.files.is_mounted(volume) if sender is None else sender.is_open
            if sender is not None:
                sender.end()
            if was_open:
                self._node.close_by_force(volume, self._node.files.close, is_taken=is_taken)
                self._node.log(f"closed {volume.name}: its lease has ended")

    def _announce_last_changes(self, volume: Volume) -> None:
        """Tell the peers that may lack this node's last changes about them, if the lease is gone and the storage works."""
        node = self._node
        if node.now_ns() < node.lease_ns(volume.name) or node.failed_since_ns(volume.name) is not None:
            return
        if (sender := self._senders.get(volume.name)) is not None:
            self._last_changes.announce(volume, sender.list_incomplete_peers())
        elif self._last_changes.was_written_here(volume):  # before this process began
            self._last_changes.announce(volume, (peer for peer in volume.nodes if peer != node.name))

    def send_to(self, volume: Volume, successor: str, report: Callable[[str], None]) -> None:
        """Send the data to the next holder, `successor`, before a planned move. Return when it lacks little of an open
        volume, or nothing of a closed one. Raises VolumeError.

        `report` gets a line about the progress at intervals.
        """
        sender = self._senders.get(volume.name)
        if sender is not None and not sender.has_ended:
            sender.catch_up(successor, report)
            if sender.is_open:
                return
            sender.await_record(successor)
        if sender is not None and successor in sender.list_complete_peers():
            return
        files = self._node.files
        successors_newest = "".join(self._node.call(successor, ListSnapshots(volume.name)).have[-1:])
        is_newer = turn_of(successors_newest) > files.turn(volume)
        if (not is_newer and files.has_changes_since(volume, successors_newest)) or successor not in self._record.read(
            volume
        ).current:
            problem = sender.state()["problems"].get(successor) if sender else ""
            raise VolumeError(problem or f"{successor} is missing the latest changes")

    # ── for other nodes ─────────────────────────────────────────────────────────────────────────────────────────────

    def list_snapshots(self, volume: Volume) -> Snapshots:
        """Return what this node has of the volume, and whether it is open here, as the answer to a peer. Raises
        VolumeError."""
        with self._locks[volume.name]:
            self._node.files.prepare(volume)
            bases = tuple(self._node.files.list_spool_bases(volume))
            return replace(self._checks.read_local_holding(volume), is_open=self.is_open(volume), bases=bases)

    def answer(self, volume: Volume, request: NoteLastChanges | SendLastChanges) -> Noted:
        """Handle a peer's message about last changes: note its announcement, or close the volume by force and send this
        node's last changes. Raises VolumeError or OSError."""
        if isinstance(request, NoteLastChanges):
            self._last_changes.record_announcement(request)
            return Noted()
        if self._node.failed_since_ns(volume.name) is not None:
            raise VolumeError(f"the storage of {volume.name} has failed on {self._node.name}")
        with self._receiving[volume.name], self._locks[volume.name]:
            if self._node.now_ns() < self._node.lease_ns(volume.name):
                raise VolumeError(f"{self._node.name} has the lease of {volume.name} again")
            self._node.files.prepare(volume)
            sender = self._senders.get(volume.name)
            self._close_by_force(volume, sender, is_taken=True)
            if sender is not None:
                sender.await_last_round(request.heir)
            self._last_changes.send(volume, request.heir)
        return Noted()

    def receive(self, volume: Volume, request: OfferSnapshot, pieces: Iterator[bytes]) -> Snapshots:
        """Handle a snapshot that the node which has opened the volume offers or sends, and return the snapshots here.

        Any older turn of this node ends, and data that the sender lacks is set aside. Raises VolumeError. `pieces` is the
        snapshot's stream, which is not read for a mere offer. Once the snapshot is here, the copy counts as confirmed now
        and is trusted, and no more last changes are expected.
        """
        files = self._node.files
        lock = self._locks[volume.name]
        if not sort_snapshot_names([request.name]):
            raise VolumeError(f"{request.name!r} is not a snapshot name")
        with self._receiving[volume.name]:
            with lock:
                files.prepare(volume)
                if not is_same_identity(files.lineage(volume).identity, request.lineage.identity):
                    self._adopt_new_identity(volume, request.lineage)
                self._yield_to_turn(volume, request.turn)
                if not request.may_spool:
                    with suppress(DataElsewhereError):  # the answer lacks that snapshot, so it is sent again
                        self._apply_spool(volume)
                # After a power cut, its own writes may be left beside a newer snapshot. Their turn is unknown then.
                own_turn = 0 if files.position(volume) in files.snapshots(volume) else files.turn(volume)
                if isinstance(request, TakeSnapshot):
                    self._keep_abandoned_snapshot(volume, request)
                    # The sender has deleted them, and may have used their space.
                    files.delete(volume, list_obsolete_snapshots(files.snapshots(volume), [request.parent]))
            if isinstance(request, TakeSnapshot):
                self._store_snapshot(volume, request, pieces)
                with lock:
                    self._yield_to_turn(volume, request.turn)  # this node may have taken over meanwhile
                    self._retire_live_data(volume, request, own_turn)
            else:
                self._check_room(volume, request)
            snapshot_names = files.snapshots(volume)
            if request.name in snapshot_names:
                if request.lineage.identity:
                    files.note_lineage(volume, request.lineage)
                self._received_ns[volume.name] = self._node.now_ns()
                self._checks.trust(volume)
                self._last_changes.settle(volume)
            return Snapshots(tuple(snapshot_names), spooled=files.get_spooled_snapshot(volume))

    def _check_room(self, volume: Volume, offer: OfferSnapshot) -> None:
        """Raise VolumeFullError before a transfer that would fail for lack of space, as the last ones did."""
        node = self._node
        failures = self._space_failures.get(volume.name)
        if not failures or not offer.used_bytes:
            return
        if failures.is_whole_copy and self._give_way(volume, Rank.CURRENT_COPY):  # another copy has become current since
            return
        if not failures.allows_attempt(node.now_ns(), self.space(volume).free_bytes, offer.used_bytes):
            advice = "Free up space there; see picluster services kept"
            if failures.is_whole_copy and node.files.position(volume):
                advice += f". Or discard its outdated copy: picluster volumes discard {volume.name} --node {node.name}"
            raise VolumeFullError(f"{node.name} has no room for the copy. {advice}")

    def _store_snapshot(self, volume: Volume, request: TakeSnapshot, pieces: Iterator[bytes]) -> None:
        """Write an arriving snapshot to this node's storage. Raises VolumeError.

        After repeated failures, the volume's history gives way.
        """
        node = self._node
        free_bytes = self.space(volume).free_bytes
        stream = self._last_changes.track_arrival(volume, unpack_pieces(pieces) if request.is_packed else pieces)
        try:
            node.files.receive(volume, request.name, stream, request.parent if request.may_spool else "")
        except VolumeFullError:
            count = self._space_failures.get(volume.name, SpaceFailures()).count + 1
            failures = SpaceFailures(count, node.now_ns(), free_bytes, request.used_bytes, not request.parent)
            self._space_failures[volume.name] = failures
            if failures.needs_room:
                node.files.delete_history(volume, Rank.CURRENT_COPY)
            node.files.flush(volume)  # which frees what has arrived
            raise
        self._space_failures.pop(volume.name, None)

    def make_room_for_apps(self, volume: Volume) -> None:
        """Delete this node's copy if it cannot catch up for lack of space, and ranks below running apps. Raises
        VolumeError."""
        if volume.name in self._space_failures and self._receiving[volume.name].acquire(blocking=False):
            try:
                self._give_way(volume, Rank.RUNNING_APP)
            finally:
                self._receiving[volume.name].release()

    def _give_way(self, volume: Volume, wanted_for: Rank) -> bool:
        """Delete this node's copy if transfers have failed repeatedly, and its rank is lower. Return whether it was
        deleted. The caller holds the lock for receiving. Raises VolumeError."""
        failures = self._space_failures.get(volume.name)
        if not failures or not failures.needs_room or not self._node.files.position(volume):
            return False
        if decide_concession(self._rank_own_copy(volume), wanted_for) is not Concession.IS_DELETED:
            return False
        self._delete_outdated_copy(volume, least_others=LEAST_OTHER_HOLDERS)
        return True

    def _rank_own_copy(self, volume: Volume) -> Rank:
        """Return the rank of this node's copy. Raises VolumeError."""
        has_own_writes = self._node.files.has_changes_since(volume, "")
        return rank_copy(self._node.name, self._record.read(volume).current, has_own_writes=has_own_writes)

    def _delete_outdated_copy(self, volume: Volume, least_others: int) -> None:
        """Delete this node's snapshots, and set aside what a service has used here.

        Raises VolumeError and deletes nothing, unless so many other nodes with current data answer now. The record alone may
        name nodes that have died since.
        """
        node = self._node
        current_nodes = self._record.read(volume).current
        holdings = (self._checks.ask_for_data(peer, volume) for peer in current_nodes if peer != node.name)
        if node.name not in current_nodes and sum(holdings) < least_others:
            raise VolumeError(f"the nodes with the newer data are not responding, so {node.name} keeps its copy")
        with self._locks[volume.name]:
            if node.name in current_nodes or node.lease_ns(volume.name) > node.now_ns() or self.is_open(volume):
                raise VolumeError(f"the copy on {node.name} is current or about to be used. Nothing was deleted")
            self._report_kept(volume, node.files.set_aside(volume))
            node.files.delete(volume, node.files.snapshots(volume))
            node.files.flush(volume)
            self._received_ns.pop(volume.name, None)
            self._space_failures.pop(volume.name, None)
        node.log(f"{volume.name}: the outdated copy was deleted to make room")

    def _set_copy_aside(self, volume: Volume) -> None:
        """Move this node's newest data to the folder `kept`, report that, and delete its snapshots. Such data does not count
        against a configured size, and the owner can list and delete it."""
        files = self._node.files
        names = files.snapshots(volume)
        if names and files.position(volume) == names[-1]:
            self._report_kept(volume, files.keep_snapshot(volume, names[-1]))
        self._report_kept(volume, files.set_aside(volume))
        files.delete(volume, names)

    def _adopt_new_identity(self, volume: Volume, lineage: Lineage) -> None:
        """Set this node's copy aside, and take on the identity of the sender's data.

        Between different identities, equal names of snapshots mean nothing. Raises VolumeError if the volume is open here,
        or the record lacks the sender's identity.
        """
        files = self._node.files
        if self.is_open(volume) or self._record.read(volume).identity != lineage.identity:
            raise VolumeError(f"{self._node.name} has different data for {volume.name}")
        if (sender := self._senders.pop(volume.name, None)) is not None:
            sender.end()
        self._set_copy_aside(volume)
        files.note_lineage(volume, Lineage(lineage.identity))

    def _keep_abandoned_snapshot(self, volume: Volume, request: TakeSnapshot) -> None:
        """Keep this node's newest data, if it is a received snapshot from which the sender has not continued."""
        files = self._node.files
        newest = files.position(volume)
        is_continued = request.lineage.continues(newest, request.name, request.parent)
        if newest in files.snapshots(volume) and not is_continued:
            self._keep_own_changes(volume, request, turn_of(newest), partial(files.keep_snapshot, volume, newest))

    def _keep_own_changes(self, volume: Volume, request: TakeSnapshot, turn: int, set_aside: Callable[[str], str]) -> None:
        """Set aside and report data of this turn that the sender lacks. It expires only if `keep` allows its loss.

        `set_aside` gets the prefix for its name, and returns its path.
        """
        node = self._node
        if not is_loss_within_keep(node.files.lineage(volume), turn, request.lineage, request.turn):
            self._report_kept(volume, set_aside(""))
        elif place := set_aside(WITHIN_KEEP):
            node.report_last_seconds(volume.name, place)

    def _report_kept(self, volume: Volume, place: str) -> None:
        if place:
            self._node.report_kept(volume.name, place)

    def _yield_to_turn(self, volume: Volume, turn: int) -> None:
        """End this node's use of the volume in favour of another node's turn. Raises VolumeError if this node has a later
        turn."""
        sender = self._senders.get(volume.name)
        if turn < self._node.files.turn(volume) or (sender and turn <= sender.writer.turn):
            raise VolumeError(f"{self._node.name} has newer data for {volume.name}")
        self._close_by_force(volume, self._senders.pop(volume.name, None), is_taken=True)

    def _retire_live_data(self, volume: Volume, request: TakeSnapshot, turn: int) -> None:
        """Remove the data that a service has used here, since another node has continued.

        If it has changes beyond that node's beginning, it is set aside. `turn` is the turn in which the service last wrote
        here.
        """
        files = self._node.files
        is_continued = request.lineage.continues(request.parent, request.name, request.parent)
        parent = request.parent if is_continued else ""
        if files.has_changes_since(volume, parent):
            self._keep_own_changes(volume, request, turn, partial(files.set_aside, volume))
        else:
            files.drop_live(volume)

    def _retire_data_of_unknown_turn(self, volume: Volume) -> None:
        """Set aside what a service has used here if its turn cannot be read, so that the copy can be renewed.

        Raises UnknownTurnError, and changes nothing, unless another node uses the volume now.
        """
        node = self._node
        if self.is_open(volume):
            return
        try:
            node.files.turn(volume)
        except UnknownTurnError:
            record = self._record.read(volume)
            if record.writer in ("", node.name) or not self._checks.ask_for_use(record.writer, volume):
                raise
            with self._locks[volume.name]:
                if not self.is_open(volume) and node.lease_ns(volume.name) <= node.now_ns():
                    self._replace_unknown_turn(volume, 0)

    def _replace_unknown_turn(self, volume: Volume, turn: int) -> None:
        """If the turn of the data that a service has used here cannot be read, note this one. With 0, that data is set aside
        until the owner deletes it. Otherwise a snapshot of an earlier turn is, since it may have arrived later."""
        files = self._node.files
        try:
            files.turn(volume)
        except UnknownTurnError:
            if not turn:
                self._report_kept(volume, files.set_aside(volume))
            files.note_turn(volume, turn)
            if (names := files.snapshots(volume)) and turn_of(names[-1]) < turn:
                self._report_kept(volume, files.keep_snapshot(volume, names[-1]))

    # ── what it has ─────────────────────────────────────────────────────────────────────────────────────────────────

    def is_open(self, volume: Volume) -> bool:
        sender = self._senders.get(volume.name)
        return sender is not None and sender.is_open

    def check_usability(self, volume: Volume) -> str:
        """Do the regular upkeep of this node's copy, and raise VolumeError if a service cannot use it.

        The upkeep prepares and tidies the storage, adjusts its share of the card's I/O, and tells peers of unsent changes. A
        copy that is open or has just arrived is not compared with the record. The text that is returned is always empty,
        since every reason is raised.
        """
        with self._locks[volume.name]:
            self._node.files.prepare(volume)
        self._retire_data_of_unknown_turn(volume)
        with self._locks[volume.name]:
            if self._node.files.has_damaged_spool(volume):
                self._apply_spool(volume)
        self._update_card_share(volume)  # outside the lock, which the end of a lease needs: this waits for the card
        self._node.files.tidy(volume)
        self._announce_last_changes(volume)
        received_ns = self._received_ns.get(volume.name)
        is_fresh = received_ns is not None and self._node.now_ns() - received_ns < volume.copy_s * NS_PER_S
        if not is_fresh and not self.is_open(volume):
            record = self._record.read(volume)
            self._last_changes.note_majority(volume)
            self._checks.check(volume, record, is_urgent=False)
        return ""

    def _update_card_share(self, volume: Volume) -> None:
        """Limit the volume's share of the card's I/O once it has been open for a while, and lift the limit while it is
        closed."""
        sender = self._senders.get(volume.name)
        is_open = sender is not None and sender.is_open
        if sender is not None and is_open and self._node.now_ns() < sender.opened_ns + STARTING_S * NS_PER_S:
            return
        try:
            self._node.files.limit_card_share(volume, is_open)
        except VolumeError as error:
            self._node.log(f"{volume.name}: its large writes may hold up other volumes: {error}")

    def state(self, volume: Volume) -> dict[str, Any]:
        """Return the state for `picluster volumes`: that of the peers' copies if the volume is open, and else the age of
        this node's copy."""
        sender = self._senders.get(volume.name)
        received_ns = self._received_ns.get(volume.name)
        if sender is not None and sender.is_open:
            return {"open": True, **sender.state()}
        return {"open": False, "copied_s": None if received_ns is None else (self._node.now_ns() - received_ns) / NS_PER_S}

    def space(self, volume: Volume) -> Space:
        """Return the volume's used and free space. Raises VolumeError."""
        return self._node.files.space(volume)

    def size_mb(self, volume: Volume) -> int:
        """Return the size of the volume's file on the card, or 0 if it has none."""
        return self._node.files.size_mb(volume)

    def grow(self, volume: Volume) -> None:
        """Enlarge the volume to the size that the inventory names. Raises VolumeError."""
        with self._locks[volume.name]:
            self._node.files.prepare(volume)
            self._node.files.grow(volume)

    def move(self, volume: Volume) -> None:
        """Bring the data of this node from the card to its disk. Raises VolumeError while a service uses it."""
        with self._receiving[volume.name], self._locks[volume.name]:
            if self.is_open(volume):
                raise VolumeError(
                    "a service is using it. Move the service to another node, or stop it: picluster services stop NAME"
                )
            if (sender := self._senders.pop(volume.name, None)) is not None:
                sender.end()
            self._node.files.move(volume)

    def accept(self, volume: Volume) -> None:
        """Record this node's copy as the only current one at a user's request, although another had newer data.

        A damaged spool is deleted. Raises VolumeError if the volume is open here, or has had data of which this node has no
        copy.
        """
        with self._locks[volume.name]:
            if self.is_open(volume):
                raise VolumeError("a service is already using this copy")
            self._node.files.prepare(volume)
            record = self._record.read_to_open(volume)
            self._replace_unknown_turn(volume, record.turn if record.writer == self._node.name else 0)
            if self._node.files.has_damaged_spool(volume):
                self._node.files.discard_spool(volume)
            local_holding = self._checks.read_local_holding(volume)
            if record.had_data and not local_holding.position:
                raise VolumeError("this node has no copy of it. See picluster services and picluster services kept")
            self._node.files.note_lineage(volume, replace(local_holding.lineage, within_keep_from=0))
            identity = local_holding.lineage.identity or record.identity
            self._record.begin(
                volume, replace(record, current=(self._node.name,), identity=identity, floor=local_holding.position)
            )
            self._checks.trust(volume)

    def start_empty(self, volume: Volume, identity: str) -> None:
        """Give a volume whose data is lost empty data with this identity. This needs no lease: the record changes when a
        service opens the volume. Raises VolumeError."""
        with self._locks[volume.name]:
            self._node.files.begin_empty(volume, Lineage(identity, replaces_turn=self._record.read(volume).turn))

    def discard(self, volume: Volume) -> None:
        """Delete this node's outdated copy at a user's request, even if it is the only one beside the data in use. Raises
        VolumeError."""
        if not self._receiving[volume.name].acquire(blocking=False):
            problem = "a new copy is being received, and may fit without deleting the old one"
            raise VolumeError(f"{problem}. See picluster volumes and try again later")
        try:
            self._node.files.prepare(volume)
            self._delete_outdated_copy(volume, least_others=1)
        finally:
            self._receiving[volume.name].release()

    def drop_damaged(self, volume: Volume) -> None:
        """Delete the snapshots of this node's damaged copy. The newest is set aside if it is the only copy, or if there is
        room for two.

        The node that uses the volume sees at its next offer that this one has no copy, and sends all. Raises VolumeError,
        and deletes nothing, while the volume is open or still has the data that a service has used here.
        """
        files = self._node.files
        is_only_copy = self._rank_own_copy(volume) is Rank.ONLY_COPY
        with self._receiving[volume.name], self._locks[volume.name]:
            if self.is_open(volume) or files.has_changes_since(volume, ""):
                raise VolumeError("it must be kept until the node that took over has sent its first snapshot")
            self._received_ns.pop(volume.name, None)
            with suppress(DataElsewhereError):  # then its base is kept
                self._apply_spool(volume)
            if (names := files.snapshots(volume)) and (is_only_copy or files.space(volume).percent < ROOM_FOR_TWO_PERCENT):
                files.keep_snapshot(volume, names[-1], DAMAGED)
            files.delete(volume, names)

    def release(self, volume: Volume) -> None:
        """Unmount the volume's file system when the replicator ends, unless a service uses it. Raises VolumeError."""
        if (sender := self._senders.get(volume.name)) is not None and sender.is_open:
            sender.write_confirmed_times()
        self._node.files.release(volume)
