"""Takes the snapshots of a volume that was opened here, and sends them to the other nodes.

Each other node has a task that works in rounds: take a snapshot, send its difference, delete the old one. One more task
watches the data for reasons to start a round early (`picluster.volumes.rules.schedule`).
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial

from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume
from picluster.errors import VolumeError
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.daemon.scheduler import compute_pause_s
from picluster.volumes.daemon.turn_state import NEVER_NS, PeerCopy, TurnState
from picluster.volumes.rules.messages import ListSnapshots, OfferSnapshot, TakeSnapshot
from picluster.volumes.rules.progress import Progress
from picluster.volumes.rules.record import RecordWriter
from picluster.volumes.rules.schedule import PromptRounds, RoomWatch, choose_interval_ns
from picluster.volumes.rules.send_streams import pack_pieces
from picluster.volumes.rules.snapshots import find_common_parent, is_before, list_obsolete_snapshots

LAST_ROUND_S = 20
"""How long a round that was under way is waited for, before the last changes are sent."""
RETRY_S = 1
LONGEST_RETRY_S = 300
"""The pause after a failed round doubles. It gets this long only if transfers fail, since each one writes to a card."""
SILENT_RETRY_S = 5
REFUSED_RETRY_S = 45
LITTLE_BYTES = 1_000_000
"""Little is left to send after a round that sent less than this."""
CHANGE_CHECK_S = 1.0
URGENT_PERCENT = 85
"""While the volume is less full than this, a copy that is still current keeps its snapshots through a failed round."""
UNWRITTEN_S = 50
"""Changes are written to the card after this long without a snapshot, as when the other nodes are away."""


class SnapshotRounds:
    """Copies one volume to the other nodes during one turn."""

    def __init__(self, node: LocalNode, volume: Volume, writer: RecordWriter, turn: TurnState, opened_ns: int) -> None:
        """Read the volume's lineage and snapshots, without starting any task. Raises VolumeError."""
        self._node = node
        self._volume = volume
        self._writer = writer
        self._turn = turn
        self._receiving_peers: set[str] = set()
        """The peers with a round under way."""
        self._watch_problem = ""
        self._prompted_ns = NEVER_NS
        """When a change or a lack of space last called for an early round. Nobody waits for that round, so nodes whose
        rounds fail are not tried earlier."""
        self._interval_ns = choose_interval_ns(volume.copy_s)
        self._prompt_rounds = PromptRounds(volume.copy_s, opened_ns)
        self._room = RoomWatch()
        self._wants_room = False
        self._flushed_ns = opened_ns
        self._unchanged = ("", NEVER_NS)
        """A snapshot, and when the data last seemed to equal it. This is only shown to people."""
        self._is_on_trial = False
        self._trial_seen_ns = NEVER_NS
        """A snapshot that was taken until this time lacks the writes of a trial."""
        self._spool_base = ""
        """The copies may spool the latest snapshot as a difference to this one. If it is empty, they apply the snapshot."""
        self._snapshot_lock = threading.Lock()
        """The lock that is held while snapshots are taken, chosen for a transfer, or deleted."""
        self._latest_ns = NEVER_NS
        self._lineage = node.files.lineage(volume)
        names = node.files.snapshots(volume)
        self._bases = (*names[:1], *names[-2:])
        """Snapshots of earlier turns that other nodes may have."""

    def start(self) -> None:
        self._node.scheduler.add(self._watch_data, compute_pause_s(CHANGE_CHECK_S))
        for peer in self._turn.copies:
            self._turn.add_task(partial(self._send_round_if_due, peer))

    def await_last_round(self, peer: str) -> None:
        """Wait for the peer's last round, after the turn has ended. Raises VolumeError if that takes too long."""
        with self._turn.changed:
            if not self._turn.changed.wait_for(lambda: peer not in self._receiving_peers, LAST_ROUND_S):
                raise VolumeError(f"an earlier transfer to {peer} is still under way")

    def find_last_in_sync_ns(self, copy: PeerCopy) -> int:
        """Return when the copy last had all data."""
        name, unchanged_ns = self._unchanged
        is_unchanged = copy.snapshot == name and not copy.problem
        in_sync_ns = max(copy.confirmed_ns, unchanged_ns) if is_unchanged else copy.confirmed_ns
        began_ns = copy.trial_began_ns
        return in_sync_ns if began_ns is None else min(in_sync_ns, began_ns)

    # ── between rounds ──────────────────────────────────────────────────────────────────────────────────────────────

    def _watch_data(self) -> float | None:
        """The step that looks for changes and lack of space while the volume is open."""
        try:
            if self._turn.is_open and not self._turn.is_lease_late:
                self._react_to_changes()
        except (VolumeError, OSError) as error:
            if str(error) != self._watch_problem:
                self._watch_problem = str(error)
                self._node.log(f"{self._volume.name}: {error}")
        return None if self._turn.has_ended else compute_pause_s(CHANGE_CHECK_S)

    def _react_to_changes(self) -> None:
        """Act if the data may have changed since the last snapshot: start an early round, free space, or flush old writes to
        the card, as needed. Raises VolumeError or OSError.

        If the data is unchanged, only remember that the last snapshot is still complete at this time.
        """
        files = self._node.files
        with self._snapshot_lock:
            now_ns = self._node.now_ns()
            self._follow_trial(now_ns)
            if self._turn.latest_snapshot and files.guess_change(self._volume, self._turn.latest_snapshot) is False:
                self._unchanged = (self._turn.latest_snapshot, now_ns)
                return
            regular_ns = min((copy.due_ns for copy in self._turn.copies.values() if not copy.problem), default=now_ns)
            # An update waits until its data is on the other nodes. For a rollback they need all from before its trial.
            is_updated = bool(latest := self._turn.latest_snapshot) and (
                not files.have_same_version(self._volume, latest, "live")
                or files.lacks_data_before_trial(self._volume, latest)
            )
            if self._prompt_rounds.note_change(now_ns, regular_ns) or is_updated:
                self._request_early_round()
        space = files.space(self._volume)
        uncounted_bytes = min(files.uncounted_bytes(self._volume), space.free_bytes)
        space = replace(space, used_bytes=space.used_bytes + uncounted_bytes, free_bytes=space.free_bytes - uncounted_bytes)
        if self._turn.copies and self._room.needs_room(now_ns, space):
            self._make_room(is_urgent=space.percent >= URGENT_PERCENT)
        elif now_ns > max(self._latest_ns, self._flushed_ns) + UNWRITTEN_S * NS_PER_S:
            self._flushed_ns = now_ns
            files.flush(self._volume)

    def _follow_trial(self, now_ns: int) -> None:
        """Note in each copy that it lacks the writes of a trial, and start a round when that trial has ended."""
        trial_s = self._node.files.measure_trial_s(self._volume)
        if trial_s is not None:
            self._trial_seen_ns = now_ns
            for copy in self._turn.copies.values():
                if copy.trial_began_ns is None:
                    copy.trial_began_ns = now_ns - int(trial_s * NS_PER_S)
        elif self._is_on_trial:
            self._request_early_round()
        self._is_on_trial = trial_s is not None

    def _request_early_round(self) -> None:
        """Wake the sending tasks, so that those whose last round succeeded start another now."""
        with self._turn.changed:
            self._prompted_ns = self._node.now_ns()
            self._turn.announce_change()

    def _make_room(self, *, is_urgent: bool) -> None:
        """Free space by replacing old snapshots, which hold the files that the service has deleted. The nodes that answer
        get a new snapshot now, and the others a whole copy later. Raises VolumeError.

        The snapshot of a peer that is away is forgotten, with the kept bases, if its copy is stale already. With
        `is_urgent`, that happens even if its copy still counts as current.
        """
        with self._snapshot_lock:
            self._request_early_round()
            for peer, copy in self._turn.copies.items():
                is_away = bool(copy.problem) and (is_urgent or peer not in self._writer.current)
                if is_away and not copy.in_transfer and (copy.snapshot or self._bases):
                    self._node.log(f"{self._volume.name}: space is short, so {peer} will get a full copy when it is back")
                    self._forget_copy(copy)
                    self._bases = ()
            self._wants_room = True
            self._take_or_reuse_snapshot(self._node.now_ns())
        self._delete_obsolete_snapshots()

    def _forget_copy(self, copy: PeerCopy) -> None:
        """Treat a peer as having no snapshot, so that its copy is stale and none is kept for it."""
        with self._turn.changed:
            copy.snapshot = ""
            copy.base = ""
            copy.confirmed_ns = NEVER_NS
            self._turn.announce_change()

    # ── rounds ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _send_round_if_due(self, peer: str) -> float | None:
        """The step that sends rounds to one peer. None begins while the lease is late."""
        copy = self._turn.copies[peer]
        with self._turn.changed:
            if self._turn.has_ended:
                return None
            if self._turn.is_lease_late:
                return RETRY_S
            if not self._is_due(copy):
                return (copy.due_ns - self._node.now_ns()) / NS_PER_S
            copy.started_ns = self._node.now_ns()
            copy.active_ns = copy.started_ns
            self._receiving_peers.add(peer)
        try:
            self._run_round(peer, copy)
            problem = ""
        except (VolumeError, OSError) as error:
            problem = str(error)
        if problem != copy.problem or copy.finished_round_ns == NEVER_NS:
            self._node.log(f"{self._volume.name}: {problem or f'{peer} has a copy'}")
        self._finish_round(copy, problem)
        self._delete_obsolete_snapshots()
        with self._turn.changed:
            self._receiving_peers.remove(peer)
            self._turn.changed.notify_all()
        return 0.0

    def _is_due(self, copy: PeerCopy) -> bool:
        """Return whether a round for this copy should start now, by the schedule or on request."""
        is_prompted = copy.started_ns < self._prompted_ns and not copy.problem
        return is_prompted or copy.started_ns < self._turn.round_requested_ns or self._node.now_ns() >= copy.due_ns

    def _finish_round(self, copy: PeerCopy, problem: str) -> None:
        """Store the outcome of a round, and schedule the next one, with a growing delay after failures. `problem` is empty
        after a success."""
        now_ns = self._node.now_ns()
        with self._turn.changed:
            copy.took_ns = now_ns - copy.started_ns
            copy.sent_bytes = copy.progress.sent_bytes if copy.progress else 0
            copy.vain_snapshots = copy.vain_snapshots + 1 if problem and copy.in_transfer else 0
            if problem:
                longest_s = min(max(SILENT_RETRY_S, copy.vain_snapshots), REFUSED_RETRY_S)
                longest_s = LONGEST_RETRY_S if copy.sent_bytes > LITTLE_BYTES else longest_s
                failures = copy.vain_snapshots - 1 if copy.vain_snapshots else copy.failures  # silence writes nothing
                copy.due_ns = now_ns + min(RETRY_S << min(failures, 10), longest_s) * NS_PER_S
            else:
                if copy.finished_round_ns != NEVER_NS and not copy.problem:  # catching up tells nothing of later rounds
                    copy.slow_rounds.record_round(now_ns, copy.took_ns)
                lead_ns = copy.slow_rounds.estimate_lead_ns(copy.took_ns)
                copy.due_ns = min(self._compute_next_round_ns(copy), self._turn.compute_expiry_ns(copy) - lead_ns)
            copy.problem = problem
            copy.failures = copy.failures + 1 if problem else 0
            copy.finished_round_ns = copy.started_ns
            copy.progress = None
            copy.in_transfer = ()
            self._turn.announce_change()

    def _compute_next_round_ns(self, copy: PeerCopy) -> int:
        """Return when the copy's next regular round starts.

        Several copies are sent at the same moments, so that they get the same snapshots. After a takeover, the new holder
        needs one that the other copy has too, or it must send everything.
        """
        interval_ns = self._interval_ns
        if len(self._turn.copies) == 1:
            return copy.confirmed_ns + interval_ns
        return (copy.started_ns // interval_ns + 1) * interval_ns

    def _run_round(self, peer: str, copy: PeerCopy) -> None:
        """Take a snapshot, send the peer what it lacks of it, and note its confirmation in `copy`. Raises VolumeError or
        OSError.

        If the peer has lost the snapshot that it had, its earlier confirmation is cleared first.
        """
        node = self._node
        volume = self._volume
        turn = self._writer.turn
        if copy.problem:  # no snapshots are taken for a node that is away
            node.call(peer, ListSnapshots(volume.name))
        with self._snapshot_lock:
            name, taken_ns = self._take_or_reuse_snapshot(copy.started_ns)
            copy.in_transfer = (name,)
            base = self._spool_base if copy.base == self._spool_base else ""
        used_bytes = node.files.space(volume).used_bytes if copy.problem else 0
        offer = OfferSnapshot(volume.name, turn, name, lineage=self._lineage, may_spool=bool(base), used_bytes=used_bytes)
        peer_holding = node.call(peer, offer)
        if not peer_holding.have or is_before(
            peer_holding.have[-1], copy.snapshot
        ):  # its card was exchanged, or its copy was damaged
            self._forget_copy(copy)
        if name not in peer_holding.have:
            with self._snapshot_lock:
                parent = find_common_parent(name, node.files.snapshots(volume), peer_holding.applied_snapshots)
                copy.in_transfer = (name, parent or "")
            request = TakeSnapshot(
                volume.name,
                turn,
                name,
                parent or "",
                is_packed=True,
                lineage=self._lineage,
                may_spool=parent == base,
                used_bytes=used_bytes,
            )
            with closing(node.files.send(volume, name, parent)) as stream:
                pieces = self._track_progress(stream, copy, lambda: node.files.estimate_send_bytes(volume, name, parent))
                peer_holding = node.call(peer, request, pack_pieces(pieces))
        if name not in peer_holding.have:
            raise VolumeError(f"{peer} has not kept the snapshot {name}")
        copy.base = peer_holding.applied_snapshots[-1]
        copy.snapshot = name
        copy.confirmed_ns = taken_ns
        if taken_ns > self._trial_seen_ns:
            copy.trial_began_ns = None

    def _take_or_reuse_snapshot(self, started_ns: int) -> tuple[str, int]:
        """Return the name of an up-to-date snapshot, and until when it has everything. Nodes whose rounds start at about the
        same time share one. Raises VolumeError.

        `started_ns` is when the caller's round began. The last snapshot is reused if it is hardly older, and no round was
        requested since. A new one becomes the turn's latest, and the base for spooling is chosen anew.
        """
        now_ns = self._node.now_ns()
        if self._turn.has_ended:
            raise VolumeError("it is no longer open here")
        self._follow_trial(now_ns)
        # A snapshot from before this interval is not reused: its age would shorten the time for the next round.
        interval_ns = self._interval_ns
        is_recent = len(self._turn.copies) > 1 and started_ns - self._latest_ns <= min(
            interval_ns // 4, started_ns % interval_ns
        )
        is_awaited = self._latest_ns < self._turn.round_requested_ns
        if not is_recent or is_awaited or self._latest_ns < self._prompted_ns:
            name = self._node.files.snapshot(self._volume, self._writer.turn)
            self._prompt_rounds.note_snapshot(now_ns, is_new=name != self._turn.latest_snapshot)
            self._spool_base = (
                "" if is_awaited or self._wants_room or not self._turn.is_open else self._choose_spool_base(name)
            )
            self._turn.latest_snapshot = name
            self._latest_ns = now_ns
        return self._turn.latest_snapshot, self._latest_ns

    def _choose_spool_base(self, name: str) -> str:
        """Return the snapshot on top of which the peers may spool the snapshot `name`, or an empty string if they must apply
        it.

        Copies spool only on a base that all of them have, so that each could send the others a difference after a takeover.
        The first snapshot of a version is applied, since other programs of a node look for its mark.
        """
        bases = {copy.base for copy in self._turn.copies.values() if not copy.problem}
        base = bases.pop() if len(bases) == 1 else ""
        return base if base and self._node.files.have_same_version(self._volume, name, base) else ""

    def _track_progress(self, stream: Iterator[bytes], copy: PeerCopy, total_bytes: Callable[[], int]) -> Iterator[bytes]:
        """Yield the stream unchanged, and count its bytes in the copy's progress. Finding the total takes time, so that is
        done only for large transfers.

        `total_bytes` estimates that total, and is called once, in the background.
        """
        progress = Progress(0, self._node.now_ns())
        copy.progress = progress
        for piece in stream:
            yield piece
            previous_bytes = progress.sent_bytes
            progress.sent_bytes = progress.sent_bytes + len(piece)
            copy.active_ns = self._node.now_ns()
            if previous_bytes < LITTLE_BYTES <= progress.sent_bytes:
                threading.Thread(target=_estimate_total, args=(progress, total_bytes), daemon=True).start()

    def _delete_obsolete_snapshots(self) -> None:
        """Delete the local snapshots on which no later difference will rest. A failure is only logged."""
        files = self._node.files
        volume = self._volume
        with self._snapshot_lock:
            copies = self._turn.copies.values()
            # In this order, since a round that ends meanwhile moves names from the first to the others.
            needed_names = {name for copy in copies for name in (*copy.in_transfer, copy.snapshot)}
            needed_names.update(() if all(copy.snapshot for copy in copies) else self._bases)
            bases = {copy.base for copy in copies if copy.base} - needed_names
            is_all_copied = all(copy.snapshot == self._turn.latest_snapshot for copy in copies)
            try:
                if not self._turn.has_ended:
                    present_names = files.snapshots(volume)
                    obsolete_names = list_obsolete_snapshots(present_names, needed_names | bases)
                    files.delete(volume, obsolete_names)
                    files.note_bases(volume, bases.intersection(present_names))
                    if obsolete_names and self._wants_room:
                        files.flush(volume)
                if is_all_copied:
                    self._wants_room = False
            except (VolumeError, OSError) as error:
                self._node.log(f"{volume.name}: {error}")


def _estimate_total(progress: Progress, total_bytes: Callable[[], int]) -> None:
    with suppress(VolumeError, OSError):  # the progress is shown without a percentage then
        progress.total_bytes = total_bytes()
