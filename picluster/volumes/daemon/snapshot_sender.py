"""Runs the copying of a volume from its opening on this node until its lease ends or its last changes have arrived.

The tasks of `snapshot_rounds` send the data. One more task watches the lease and has `current_copies` write the record,
so that no transfer can delay that.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from picluster.core.conditions.volume_status import describe_sending
from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume
from picluster.core.model.volume_notes import closing_note_name, confirmed_note_name
from picluster.errors import VolumeError
from picluster.volumes.daemon.current_copies import CurrentCopies
from picluster.volumes.daemon.majority_record import MajorityRecord
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.daemon.scheduler import compute_pause_s
from picluster.volumes.daemon.snapshot_rounds import LITTLE_BYTES, SnapshotRounds
from picluster.volumes.daemon.turn_state import NEVER_NS, STALL_S, TurnState
from picluster.volumes.daemon.volume_lease import LeaseState, VolumeLease
from picluster.volumes.rules.progress import Progress
from picluster.volumes.rules.record import Record, RecordWriter

WATCH_S = 0.5
LATE_WATCH_S = 0.2
REFRESH_S = 30
NOTE_S = 10
"""How long the executor believes a note that the last changes are being sent. This process may hang or end."""
SHORT_S = 1
"""Little is left to send after a round that was shorter than this."""


class Sender:
    """Copies a volume for one turn. It ends with the lease, or when the volume is closed and all copies have everything."""

    def __init__(self, node: LocalNode, record: MajorityRecord, volume: Volume, writer: RecordWriter) -> None:
        """Prepare the copying for the writer's turn, without starting any task. Raises VolumeError."""
        self.writer = writer
        self._node = node
        self._record = record
        self._volume = volume
        self.lease = VolumeLease(node, volume.name)
        self.opened_ns = node.now_ns()
        self._refresh_ns = NEVER_NS
        self._turn = TurnState(node, volume)
        self._rounds = SnapshotRounds(node, volume, writer, self._turn, self.opened_ns)
        self._current_copies = CurrentCopies(node, record, volume, writer, self._turn)

    def assume_confirmed(self, times_ns: Mapping[str, int]) -> None:
        """Assume that each of these nodes has everything that was written until its time, if the record lists it as
        current. Other copies are of unknown age until their first round. Call this before `start`."""
        for peer in self._turn.copies.keys() & times_ns.keys() & set(self.writer.current):
            self._turn.copies[peer].confirmed_ns = times_ns[peer]

    def write_confirmed_times(self) -> None:
        """Tell the next replicator until when each peer has everything. Without that, no other node could take over from
        the restart until the first round has ended."""
        copies = self._turn.copies.items()
        words = (f"{peer}={copy.confirmed_ns}" for peer, copy in copies if copy.confirmed_ns != NEVER_NS)
        try:
            self._node.write_note(confirmed_note_name(self._volume.name), " ".join((str(self.writer.turn), *words)))
        except OSError as error:
            self._node.log(f"{self._volume.name}: its replicas will count as outdated until the next transfer: {error}")

    def start(self, on_lease_end: Callable[[LeaseState], None]) -> None:
        """Start the tasks that watch the lease, write the record and send snapshots. `on_lease_end` is called when the lease
        is late, and when it has ended."""
        self._turn.add_task(partial(self._watch_lease_and_record, on_lease_end), is_urgent=True)
        self._rounds.start()

    def await_last_round(self, peer: str) -> None:
        """Wait for a transfer to the peer that was under way when this sender ended. Raises VolumeError if it takes too
        long."""
        self._rounds.await_last_round(peer)

    def list_incomplete_peers(self) -> list[str]:
        """Return the nodes that may open the volume, although they may lack its last changes."""
        return [peer for peer in self._turn.copies if peer in self.writer.current and peer not in self.list_complete_peers()]

    @property
    def is_open(self) -> bool:
        return self._turn.is_open

    @property
    def has_ended(self) -> bool:
        return self._turn.has_ended

    def list_complete_peers(self) -> tuple[str, ...]:
        """Return the nodes that have everything of the closed volume, and may open it. There are none while it is open."""
        closed_ns = self._turn.closed_ns
        copies = self._turn.copies.items()
        peers = () if closed_ns is None else (peer for peer, copy in copies if copy.confirmed_ns >= closed_ns)
        return tuple(peer for peer in peers if peer in self.writer.current)

    def close(self) -> None:
        """Mark the volume as closed, and have its last changes sent in the background. The executor keeps the address here
        until that has succeeded, or the voters know that it has failed.

        Nothing happens if the volume is not open.
        """
        with self._turn.changed:
            if self.is_open:
                now_ns = self._node.now_ns()
                self._turn.closed_ns = now_ns
                self._turn.round_requested_ns = now_ns
                self._write_closing_note(True)
                self._turn.announce_change()

    def reopen(self) -> bool:
        """Continue the turn, since a service uses the volume again and no other node has opened it meanwhile. Return False
        if this sender has ended."""
        with self._turn.changed:
            if not self._turn.has_ended:
                self._turn.closed_ns = None
                self._write_closing_note(False)
            return not self._turn.has_ended

    def end(self) -> None:
        """Tell all tasks of this sender to stop for good, without sending the last changes."""
        with self._turn.changed:
            if not self._turn.has_ended:
                self._turn.has_ended = True
                self._write_closing_note(False)
                self._turn.announce_change()

    def catch_up(self, peer: str, report: Callable[[str], None]) -> None:
        """Send rounds to the peer until little is left, or until they get no shorter, as in a live migration. `report` gets
        the progress at intervals. Raises VolumeError if a round fails."""
        copy = self._turn.copies[peer]
        previous_round_ns = -NEVER_NS
        while True:
            with self._turn.changed:
                asked_ns = self._node.now_ns()
                self._turn.round_requested_ns = asked_ns
                self._turn.announce_change()
                while not self._turn.changed.wait_for(
                    lambda: self._turn.has_ended or copy.finished_round_ns >= asked_ns,  # noqa: B023  called at once
                    WATCH_S,
                ):
                    if self._turn.has_stalled(copy, asked_ns):
                        raise VolumeError(f"{peer} has received nothing for {STALL_S} s")
                    report(describe_sending(self._summarize_progress(copy.progress)) if copy.progress else "")
                if self._turn.has_ended:
                    return
                if copy.problem:
                    raise VolumeError(copy.problem)
                if copy.sent_bytes < LITTLE_BYTES or not SHORT_S * NS_PER_S < copy.took_ns < 0.8 * previous_round_ns:
                    return
                previous_round_ns = copy.took_ns

    def await_record(self, peer: str) -> None:
        """Wait until the voters know that the peer has everything of the closed volume.

        The wait also ends, without an error, when the turn ends, when the volume is open again, or after `STALL_S`.
        """
        deadline_ns = self._node.now_ns() + STALL_S * NS_PER_S
        with self._turn.changed:
            while not (
                self._turn.has_ended
                or self.is_open
                or peer in self.list_complete_peers()
                or self._node.now_ns() > deadline_ns
            ):
                self._turn.changed.wait(WATCH_S / 10)

    def state(self) -> dict[str, Any]:
        """Return the turn, and the age, progress and problem of each peer's copy, for `picluster volumes`."""
        now_ns = self._node.now_ns()
        copies = self._turn.copies.items()
        return {
            "turn": self.writer.turn,
            "identity": self.writer.identity,
            "current": self.writer.current,
            "copies_s": {
                peer: (now_ns - self._rounds.find_last_in_sync_ns(copy)) / NS_PER_S for peer, copy in copies if copy.snapshot
            },
            "lacks_trial": self._turn.lacks_long_trial(self.writer.current),
            "sending": {peer: self._summarize_progress(progress) for peer, copy in copies if (progress := copy.progress)},
            "problems": {peer: copy.problem for peer, copy in copies if copy.problem},
        }

    def _summarize_progress(self, progress: Progress) -> dict[str, Any]:
        """Return the sent bytes, the percentage and the remaining seconds of a transfer."""
        left_s = progress.estimate_remaining_s(self._node.now_ns())
        return {"sent_bytes": progress.sent_bytes, "percent": progress.percent, "left_s": left_s}

    # ── the lease and the record ──────────────────────────────────────────────────────────────────────────────────────

    def _watch_lease_and_record(self, on_lease_end: Callable[[LeaseState], None]) -> float | None:
        """The step that follows the lease, and keeps the voters' record up to date while that is valid.

        `on_lease_end` is called once with `LATE` when the lease becomes late, and with `ENDED` when it is over. No rounds
        begin while it is late, and one is requested after its renewal.
        """
        turn = self._turn
        if turn.has_ended and not turn.is_lease_late:
            return None
        state = self.lease.read_state()
        if state is LeaseState.LATE and self.is_open:
            if not turn.is_lease_late:
                turn.is_lease_late = True
                on_lease_end(state)
            return LATE_WATCH_S
        if state is not LeaseState.VALID or turn.has_ended:
            on_lease_end(LeaseState.ENDED)
            return None
        if turn.is_lease_late:
            with turn.changed:
                turn.is_lease_late = False
                turn.round_requested_ns = self._node.now_ns()
                turn.announce_change()
        return self._update_record()

    def _update_record(self) -> float | None:
        """Return when to call this again. The turn is ended once all peers have everything of the closed volume."""
        if self._node.now_ns() >= self._refresh_ns:  # a voter may have missed the record, and the next opening may need it
            self._refresh_ns = self._node.now_ns() + REFRESH_S * NS_PER_S
            self._record.refresh(self._volume, self.writer)
        judgement = self._current_copies.judge_copies()
        current_nodes, is_sending = judgement
        is_recorded = self._current_copies.write_record(current_nodes)
        with self._turn.changed:
            if self._current_copies.judge_copies() != judgement and is_recorded:
                return 0.0
            if self._turn.closed_ns is not None and not self._turn.has_ended:
                self._write_closing_note(
                    is_sending
                    or self._current_copies.judge_copies() != judgement
                    or self._current_copies.is_record_overdue(self._turn.closed_ns)
                )
                if is_recorded and len(self.list_complete_peers()) == len(self._turn.copies):
                    self.end()
                    return None
            return self._compute_wait_s()

    def _compute_wait_s(self) -> float:
        """Return how long the watch may sleep: until the lease or a copy expires, and `WATCH_S` at most."""
        now_ns = self._node.now_ns()
        remaining_times_ns = [
            self.lease.end_ns - now_ns,
            *(self._turn.compute_expiry_ns(copy) - now_ns for copy in self._turn.copies.values()),
        ]
        return min(
            [compute_pause_s(WATCH_S), *(remaining_ns / NS_PER_S for remaining_ns in remaining_times_ns if remaining_ns > 0)]
        )

    def _write_closing_note(self, is_closing: bool) -> None:
        """Write or clear the note that tells the executor that the last changes are still being sent."""
        until = str(self._node.now_ns() + NOTE_S * NS_PER_S) if is_closing else ""
        self._node.write_note(closing_note_name(self._volume.name), until)


def read_confirmed_times(node: LocalNode, volume: Volume, record: Record) -> dict[str, int]:
    """Return the times of `Sender.write_confirmed_times`, or none unless the volume is still mounted for that turn."""
    turn, _, times = (node.read_note(confirmed_note_name(volume.name)) or "").partition(" ")
    if (turn, node.name) != (str(record.turn), record.writer) or not node.files.is_mounted(volume):
        return {}
    return {peer: int(time_ns) for peer, time_ns in re.findall(r"(\S+)=(\d+)", times)}
