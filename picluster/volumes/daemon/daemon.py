"""Makes data available to services, and has the voters record whose copy of it is current.

A service that uses a copied volume asks here before it starts, and after it has stopped (`picluster volumes open`, `close`).
`snapshot_copies` and `mirrors` are the two ways to copy.

All this rests on the lease of the service's address (docs/guides/services.md): no other node opens the volume before it has
ended.
"""

from __future__ import annotations

import re
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, suppress
from dataclasses import asdict, replace
from typing import Any, Protocol

from picluster.core.conditions.reasons import NEW_VOLUME, Code, Reason, encode_reasons, extract_error_reason, make_reason
from picluster.core.conditions.volume_status import build_copy_reasons, build_space_reason
from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume, copies_note_name
from picluster.core.model.volume_notes import format_opening_note, opening_note_name, size_note_name
from picluster.core.model.volume_space import Space, SpaceLimit
from picluster.errors import (
    DataElsewhereError,
    DataLostError,
    DataMisplacedError,
    DiskMissingError,
    NewVolumeWaitsError,
    VolumeError,
    VolumeWaitsError,
)
from picluster.volumes.daemon.first_copy import FirstCopy
from picluster.volumes.daemon.majority_record import MajorityRecord, new_identity
from picluster.volumes.daemon.mirrors import Mirrors
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.daemon.snapshot_copies import SnapshotCopies
from picluster.volumes.daemon.warm_starts import WarmStarts
from picluster.volumes.rules import messages

POLL_INTERVAL_S = 2.0
RETRY_S = 1.0
PATIENCE_S = 50
"""How long opening a volume may wait. It is less than a service may take to start."""


class CardSpace(Protocol):
    """The watch on the space of this node's volumes: `picluster.volumes.space.system.watch`."""

    def note_role(self, volume: Volume, *, is_receiving: bool) -> None:
        """Remember whether this node receives copies of the volume, or has opened it.

        `is_receiving` is True for the former. Its `live` data then counts as set aside, and may get extra space.
        """

    def make_room_for_copy(self, volume: Volume, copy_bytes: int) -> AbstractContextManager[None]:
        """Enlarge a volume of fixed size, if necessary, for a whole copy that arrives during this block.

        `copy_bytes` is the space that the data uses on the sender.
        """

    def is_on_card(self, volume: Volume) -> bool:
        """Return whether the volume is a file on the card, as opposed to a part of a disk."""

    def is_an_app_short_of_room(self) -> bool:
        """Return whether a growing volume is in use here, and the card has little room left for it."""

    def measure_app(self, volume: Volume, space: Space) -> int | None:
        """Return the size of the app's files, or None while they are being counted."""


class LayerSpace(Protocol):
    """The watch on the layers in open volumes: `picluster.volumes.space.system.layers`."""

    def find_warning(self, volume: Volume, space: Space) -> Reason | None: ...

    def forget(self, volume: Volume) -> None: ...

    def measure_replica_room(self, volume: Volume) -> int: ...


class Replicator:
    """Serves the copied volumes of one node to its services, its users and the other nodes."""

    def __init__(
        self,
        node: LocalNode,
        starts: WarmStarts | None = None,
        card: CardSpace | None = None,
        layers: LayerSpace | None = None,
    ) -> None:
        self._node = node
        self._card = card
        self._layers = layers
        self._starts = starts
        self._record = MajorityRecord(node)
        self._copies = SnapshotCopies(node, self._record)
        self._mirrors = Mirrors(node, self._record)
        self._first_copy = FirstCopy(node, self._record)
        self._locks: dict[str, threading.Lock] = defaultdict(threading.Lock)
        """A lock for each volume, so that it is not closed for one service while it is opened for another."""
        self._owner_locks: dict[str, threading.Lock] = defaultdict(threading.Lock)
        """A lock for each volume, so that two services that start together do not both change the owners of its files."""
        self._stopped_services: set[str] = set()
        """Services that have closed their volumes, though their last processes may still be ending."""
        self._requested_volumes: set[str] = set()
        """Volumes whose services run or start: the others must not be opened by an attempt that has waited meanwhile."""
        self._errors: dict[str, str] = {}
        """The error of the last poll, by volume."""
        self._grown_volumes: set[str] = set()
        """Volumes that this process has tried to give the size in the inventory."""
        self._space_warnings: dict[str, int] = {}
        """The last warning about each volume's space: 1 if it was running full, 2 if it was full."""
        self._checked_volumes: set[str] = set()
        """Volumes of which this process has found out whether the copy here is current."""
        self._lost_volumes: set[str] = set()
        """Volumes of which no node had any data at the last poll."""

    # ── for services and users ──────────────────────────────────────────────────────────────────────────────────────

    def open(self, name: str, service: str = "") -> str:
        """Mount the volume's data at its path for a service, and return a description of that data.

        Waits for nodes that do not answer yet, as long as the lease lasts. Raises VolumeError if this node's copy is not
        current. The volume is marked as requested, and `service` no longer as stopped; a `close` meanwhile ends the wait.
        After a success, the files' owners are fitted to this node, and the volume's note is cleared.
        """
        node = self._node
        volume = self._get_local_volume(name)
        deadline_ns = node.now_ns() + PATIENCE_S * NS_PER_S
        self._requested_volumes.add(name)
        while True:
            try:
                with self._locks[name]:
                    self._stopped_services.discard(service)
                    node.check_place(volume)
                    data_description = self._open_or_begin(volume)
                    node.check_place(volume)  # a mirror names its version only when it is mounted
                break
            except VolumeWaitsError as error:
                if (
                    node.now_ns() >= deadline_ns
                    or node.lease_ns(name) <= node.now_ns()
                    or name not in self._requested_volumes
                ):
                    raise
                node.log(f"{name} {error}")
                if service:
                    cause = encode_reasons(make_reason(Code.DATA_WAITS, error))
                    node.write_note(opening_note_name(name), format_opening_note(deadline_ns - PATIENCE_S * NS_PER_S, cause))
            except (DataElsewhereError, DiskMissingError) as error:
                # Write the note before the service fails: a failure without such a cause counts for an hour.
                node.write_note(name, encode_reasons(extract_error_reason(error)))
                raise
            threading.Event().wait(RETRY_S)
        if self._starts is not None:  # only now, since the recorder would take a long wait for the end of the start
            self._starts.begin_recording(service, self._record.takeovers_ns.copy())
        self._note_role(volume)
        try:
            with self._owner_locks[name]:
                node.fit_owners(volume)
        except OSError as error:
            node.log(f"{name}: files may belong to a different user than before: {error}")
        self._checked_volumes.add(name)
        node.write_note(name, "")
        node.log(f"opened {name}: {data_description}")
        return data_description

    def _open_or_begin(self, volume: Volume) -> str:
        backend = self._get_backend(volume)
        try:
            return backend.open(volume)
        except DataElsewhereError:
            if not self._first_copy.claim(volume):
                raise
        return backend.open(volume)

    def close(self, name: str, service: str = "") -> None:
        """Close the volume after a service has stopped, unless other services still use it. Without `service`, close it in
        any case.

        `service` is remembered as stopped. Closing also makes an `open` give up that still waits.
        """
        volume = self._get_local_volume(name)
        with self._locks[name]:
            self._stopped_services.add(service)
            if service and (other_services := set(self._node.users(name)) - self._stopped_services):
                self._node.log(f"{name} stays open for {', '.join(sorted(other_services))}")
                return
            self._requested_volumes.discard(name)
            self._get_backend(volume).close(volume)

    def resume(self, name: str) -> None:
        """Take charge of a volume that was mounted before this process began. Open it again if this node has the lease, and
        otherwise unmount it, unless its services are paused."""
        node = self._node
        volume = self._get_local_volume(name)
        if node.lease_ns(name) <= node.now_ns():
            with self._locks[name]:
                self._close_unless_paused(volume)
            return
        try:
            self.open(name)
        except DataMisplacedError:
            record = self._record.read_to_open(volume)
            if node.users(name) and node.name in record.current:  # the other copies lack what its service has written
                self._record.begin(volume, replace(record, current=(node.name,)))
            raise

    def accept(self, name: str) -> None:
        """Make this node's copy the current one at a user's request, although another node had newer data. Raises
        VolumeError unless this node holds the address, so that nobody else writes."""
        node = self._node
        volume = self._get_local_volume(name)
        if node.lease_ns(name) <= node.now_ns():
            move_command = f"picluster move ADDRESS --to {node.name} --force"
            raise VolumeError(
                f"{node.name} does not hold the lease for its address. Nothing has changed. First run: {move_command}"
            )
        if volume.mirrored:
            self._mirrors.check_copy(volume)
            self._record.begin(volume, replace(self._record.read_to_open(volume), current=(node.name,)))
        self._get_backend(volume).accept(volume)
        node.write_note(name, "")
        node.log(f"a user accepted the copy of {name} here")

    def start_empty(self, name: str, identity: str = "") -> None:
        """Begin a volume again without data, after all nodes have lost theirs.

        A user either gives the data up, or restores it: then `identity` is that of the backup. Raises VolumeError unless the
        data is lost.
        """
        volume = self._get_local_volume(name)
        if not re.fullmatch(r"\w{0,32}", identity, re.ASCII):
            raise VolumeError(f"{identity!r} is not the identity of a volume")
        with self._locks[name]:
            try:
                self._write_usability_note(volume)
            except DataLostError:
                self._get_backend(volume).start_empty(volume, identity or new_identity())
            except (DataElsewhereError, VolumeWaitsError) as error:
                raise VolumeError(f"a node may still have its data ({error})") from error
            else:
                raise VolumeError("its data has not been lost")
        self._lost_volumes.discard(name)
        self._node.write_note(name, "")
        self._node.log(f"{name} starts empty, at a user's request")

    def move(self, name: str) -> None:
        """Move this node's data from the card to the disk set in the inventory. Raises VolumeError."""
        volume = self._get_local_volume(name)
        if volume.mirrored:
            raise VolumeError("a volume with keep = “every write” cannot be moved off the card it was created on")
        self._copies.move(volume)

    def grow(self, name: str) -> None:
        """Give the volume the size that the inventory names. Raises VolumeError."""
        volume = self._get_local_volume(name)
        try:
            self._get_backend(volume).grow(volume)
        finally:
            self._node.write_note(size_note_name(name), str(self._get_backend(volume).size_mb(volume) or ""))

    def send_to(self, name: str, successor: str, report: Callable[[str], None]) -> None:
        """Send the data to the next holder, `successor`, before a planned move: nearly all while a service uses the volume,
        and all after that. `report` gets the progress. Raises VolumeError."""
        volume = self._get_local_volume(name)
        if successor in volume.nodes:
            self._get_backend(volume).send_to(volume, successor, report)

    def drop_damaged(self, name: str) -> None:
        """Give up this node's damaged copy, so that the node with the sound one sends it anew. Raises VolumeError."""
        self._copies.drop_damaged(self._get_local_volume(name))

    def is_open(self, name: str) -> bool:
        volume = self._get_local_volume(name)
        return self._get_backend(volume).is_open(volume)

    def mark_peer_stale(self, name: str) -> None:
        """Have the voters record a mirror's other copy as stale, so that DRBD may write without it. Raises VolumeError if
        this node may not write alone."""
        self._mirrors.mark_peer_stale(self._get_local_volume(name))

    def discard(self, name: str) -> None:
        """Give up this node's data for that of another node, at a user's request: an outdated copy, or the half of a mirror
        whose other half was accepted. Raises VolumeError."""
        volume = self._get_local_volume(name)
        self._get_backend(volume).discard(volume)

    # ── for other nodes ─────────────────────────────────────────────────────────────────────────────────────────────

    def answer(self, request: messages.Request[Any], pieces: Iterator[bytes]) -> messages.Answer:
        """Handle a request of another node's replicator, and return the answer. `pieces` is the data that follows the
        request. Raises VolumeError or OSError."""
        match request:
            case messages.ReadRecord() | messages.WriteRecord():
                return self._record.answer(request)
            case messages.OfferSnapshot():
                return self._receive_snapshot(self._get_local_volume(request.volume), request, pieces)
            case messages.NotePause():
                self._node.report_pause(request.holder)
                return messages.Noted()
            case messages.NoteLastChanges() | messages.SendLastChanges():
                return self._copies.answer(self._get_local_volume(request.volume), request)
            case messages.TakeStartList() if self._starts is not None:
                return self._starts.receive(request, pieces)
            case messages.AskRoom() if self._layers is not None:
                return messages.Room(self._layers.measure_replica_room(self._get_local_volume(request.volume)))
            case messages.AskBlank():
                return self._first_copy.answer(self._get_local_volume(request.volume))
            case messages.AskAccepted() | messages.DiscardData():
                return self._mirrors.answer(self._get_local_volume(request.volume), request)
        return self._copies.list_snapshots(self._get_local_volume(request.volume))

    def _receive_snapshot(
        self, volume: Volume, request: messages.OfferSnapshot, pieces: Iterator[bytes]
    ) -> messages.Snapshots:
        """Handle a snapshot that another node offers or sends, and return the snapshots here. Room is made first if a whole
        copy arrives.

        `pieces` is the snapshot's stream, which is not read for a mere offer.
        """
        self._note_role(volume)
        if self._card is None or not isinstance(request, messages.TakeSnapshot) or request.parent:
            return self._copies.receive(volume, request, pieces)
        with self._card.make_room_for_copy(volume, request.used_bytes):
            return self._copies.receive(volume, request, pieces)

    # ── time ────────────────────────────────────────────────────────────────────────────────────────────────────────

    def poll_volume(self, name: str) -> None:
        """Find out whether a service can use this node's copy, and write that into the volume's note.

        If no service can, the address goes to another node. This regular call also enlarges the volume once, takes charge of
        a mount that is not being copied, and updates the warnings.
        """
        volume = self._get_local_volume(name)
        error = ""
        self._first_copy.notice(volume)
        try:
            self._write_usability_note(volume)
            self._lost_volumes.discard(name)
        except VolumeWaitsError as wait_error:
            if name not in self._checked_volumes and not self._is_paused(name):
                marks = (NEW_VOLUME,) if isinstance(wait_error, NewVolumeWaitsError) else ()
                self._node.write_note(name, encode_reasons(make_reason(Code.DATA_WAITS, wait_error, *marks)))
            return  # a voter that cannot be asked proves nothing
        except (VolumeError, OSError) as failure:
            if isinstance(failure, DataLostError):
                self._lost_volumes.add(name)
            else:
                self._lost_volumes.discard(name)
            is_behind = type(failure) is DataElsewhereError  # its copy has to grow all the same
            error = "" if is_behind else str(failure)
            self._node.write_note(
                name,
                ""
                if is_behind and self._get_backend(volume).is_open(volume)
                else encode_reasons(extract_error_reason(failure)),
            )
        self._checked_volumes.add(name)
        if error != self._errors.get(name, ""):
            self._errors[name] = error
            self._node.log(f"{name}: {error or 'usable again'}")
        if not error and name not in self._grown_volumes:
            self._grown_volumes.add(name)
            try:
                self.grow(name)
            except VolumeError as failure:
                self._node.log(f"{name} cannot grow: {failure}")
        try:
            self._adopt_mounted_volume(volume)
            self._publish_warnings(volume)
            if self._card is not None and self._card.is_on_card(volume) and self._card.is_an_app_short_of_room():
                self._copies.make_room_for_apps(volume)
        except (VolumeError, OSError) as failure:
            if not error:
                self._node.log(f"{name}: {failure}")

    def _adopt_mounted_volume(self, volume: Volume) -> None:
        """Resume the copying of a volume that is mounted but not open, or close it if there is no lease.

        That state remains if `resume` has failed or has met a pause. Raises VolumeError.
        """
        if volume.mirrored or self._copies.is_open(volume):
            return
        with self._locks[volume.name]:
            if self._copies.is_open(volume) or not self._node.files.is_mounted(volume):
                return
            if self._node.now_ns() < self._node.lease_ns(volume.name):
                self._copies.open(volume)
            else:
                self._close_unless_paused(volume)

    def _close_unless_paused(self, volume: Volume) -> None:
        """Kill the services of a volume that has no lease, and close it, unless they are paused. Raises VolumeError."""
        if not self._is_paused(volume.name):
            self._node.close_by_force(volume, self._get_backend(volume).close)

    def _is_paused(self, name: str) -> bool:
        return bool(self._node.users(name)) and self._node.is_frozen(name)

    def _write_usability_note(self, volume: Volume) -> None:
        """Check this node's copy, and write the note that says why services cannot use it, which is empty if they can. Most
        reasons are raised as VolumeError instead."""
        backend = self._get_backend(volume)
        try:
            note = backend.check_usability(volume)
        except DataElsewhereError:
            if not self._first_copy.may_begin_here(volume):
                raise
            note = ""
        self._node.check_place(volume)
        if backend.is_open(volume):
            note = ""
        elif note is None:
            current = self._record.read(volume).current
            is_usable = self._node.name in current or self._first_copy.may_begin_here(volume)
            note = "" if is_usable else encode_reasons(make_reason(Code.DATA_ELSEWHERE, " and ".join(current)))
        self._node.write_note(volume.name, note)

    def _publish_warnings(self, volume: Volume) -> None:
        """Write the warnings about missing copies and little space that a service's state shows. For an open volume, also
        report its use to the agent."""
        backend = self._get_backend(volume)
        state = backend.state(volume)
        warnings: list[Reason | None] = [*build_copy_reasons(volume.nodes, state)]
        if backend.is_open(volume):
            space = backend.space(volume)
            warned_level = self._space_warnings.get(volume.name, 0)
            current_peers = [node for node in state.get("current", ()) if node != self._node.name]
            ages_s = [
                state.get("copies_s", {}).get(node, 0.0 if volume.mirrored else volume.copy_s) for node in current_peers
            ]
            self._node.report_use(volume.name, space.percent, max(ages_s, default=None))
            warnings.append(self._explain_space(volume, space) if space.is_low else None)
            if (level := space.is_low + space.is_full) > warned_level:
                self._node.report_space(str(warnings[-1]))
            self._space_warnings[volume.name] = 0 if space.is_ample else max(level, warned_level)
            warnings.append(self._layers.find_warning(volume, space) if self._layers else None)
        elif self._layers:
            self._layers.forget(volume)
        self._node.write_note(copies_note_name(volume.name), encode_reasons(*warnings))

    def _explain_space(self, volume: Volume, space: Space) -> Reason | None:
        """Return the warning for a volume that is short of space. It names the limit: mirror, disk, card or configured
        size."""
        if volume.mirrored:
            return build_space_reason(volume.name, space, SpaceLimit.MIRROR)
        if self._card is not None and not self._card.is_on_card(volume):
            return build_space_reason(volume.name, space, SpaceLimit.DISK)
        app_bytes = self._card.measure_app(volume, space) if self._card is not None else None
        return build_space_reason(volume.name, space, SpaceLimit.CARD if volume.grows else SpaceLimit.SIZE, app_bytes)

    def _note_role(self, volume: Volume) -> None:
        """Tell the space watch whether this node uses the volume or receives copies of it."""
        if self._card is not None:
            self._card.note_role(volume, is_receiving=not self._copies.is_open(volume))

    def end(self) -> None:
        """Release the unused volumes when the replicator ends. Volumes that services use stay, and are copied again after
        its next start."""
        for volume in self._list_local_volumes():
            with suppress(VolumeError):
                self._get_backend(volume).release(volume)

    def state(self) -> dict[str, Any]:
        """Return the state of each of this node's copies by volume name, for `picluster volumes`."""
        return {volume.name: self._build_volume_state(volume) for volume in self._list_local_volumes()}

    def _build_volume_state(self, volume: Volume) -> dict[str, Any]:
        """Return the state of one copy for `picluster volumes`, with its used and free space if it is open."""
        backend = self._get_backend(volume)
        state = backend.state(volume) | ({"lost": True} if volume.name in self._lost_volumes else {})
        with suppress(VolumeError):
            state |= asdict(backend.space(volume)) if state["open"] else {}
        return state

    # ── inside ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _get_backend(self, volume: Volume) -> SnapshotCopies | Mirrors:
        return self._mirrors if volume.mirrored else self._copies

    def _list_local_volumes(self) -> list[Volume]:
        return [volume for volume in self._node.volumes().values() if self._node.name in volume.nodes]

    def _get_local_volume(self, name: str) -> Volume:
        """Return the volume with this name. Raises VolumeError unless the inventory places it on this node."""
        volume = self._node.volumes().get(name)
        if volume is None or self._node.name not in volume.nodes:
            raise VolumeError(f"{self._node.name} has no copy of a volume named {name}")
        return volume
