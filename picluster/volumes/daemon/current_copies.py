"""Decides whose snapshot copy of a volume is current, and has the voters record that. A copy is current

    while the volume is open    if it lacks less than `keep`; it is marked stale shortly before it would lack more
    after it was closed         if it has everything, or is still receiving the rest
    if the storage has failed   if it was current when that last worked

So a power cut loses at most `keep`, and an orderly stop nothing. The writes of an update's trial do not count here: a copy
stays current without them, so that the earlier version can take over. They count for its age, and never expire.
"""

from __future__ import annotations

from contextlib import suppress

from picluster.core.frozen import replace
from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume
from picluster.errors import VolumeError
from picluster.volumes.daemon.majority_record import MajorityRecord
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.daemon.turn_state import NEVER_NS, STALL_S, TurnState
from picluster.volumes.rules.record import RecordWriter
from picluster.volumes.rules.snapshots import next_snapshot_name, sort_snapshot_names, turn_of

FLOOR_S = 600
"""How often the record tells how far the copies are, while nothing else changes. Each time writes to the voters' cards."""


class CurrentCopies:
    """Judges the copies of one volume during one turn."""

    def __init__(
        self, node: LocalNode, record: MajorityRecord, volume: Volume, writer: RecordWriter, turn: TurnState
    ) -> None:
        self._node = node
        self._record = record
        self._volume = volume
        self._writer = writer
        self._turn = turn
        self._recorded_ns = NEVER_NS
        self._within_keep_from: int | None = None
        """The lineage's value of that name, while `_note_unrecorded_lag` has replaced it."""

    def judge_copies(self) -> tuple[tuple[str, ...], bool]:
        """Return the nodes whose copy is current now, and whether more is to be sent: the volume is open, or its last
        changes are still on their way."""
        with self._turn.changed:
            closed_ns = self._turn.closed_ns
            current = {self._node.name}
            is_sending = False
            written_until_ns = self._node.now_ns() if closed_ns is None else closed_ns
            if (failed_ns := self._node.failed_since_ns(self._volume.name)) is not None:
                written_until_ns = min(written_until_ns, failed_ns)
            for peer, copy in self._turn.copies.items():
                if failed_ns is None and closed_ns is not None and copy.confirmed_ns < closed_ns:
                    if not self._may_get_last_changes(peer, closed_ns):
                        continue
                    is_sending = True
                if written_until_ns < self._turn.compute_expiry_ns(copy):
                    current.add(peer)
            return tuple(name for name in self._volume.nodes if name in current), is_sending or closed_ns is None

    def _may_get_last_changes(self, peer: str, closed_ns: int) -> bool:
        """Return whether the last changes may still reach the peer soon: not if it was away, or gets its first copy.

        `closed_ns` is when the volume was closed. A round that has failed or stalled since then also gives False.
        """
        copy = self._turn.copies[peer]
        has_failed = bool(copy.problem) and copy.finished_round_ns >= closed_ns
        was_reached = peer in self._writer.current or bool(copy.snapshot and not copy.problem)
        return was_reached and not has_failed and not self._turn.has_stalled(copy, closed_ns)

    def is_record_overdue(self, closed_ns: int) -> bool:
        """Return whether the voters still count a copy as current that lacks the last changes, and may yet hear that it is
        not.

        `closed_ns` is when the volume was closed. From `STALL_S` after that, the answer is False.
        """
        if self._node.failed_since_ns(self._volume.name) is not None:
            return False
        lagging_peers = (peer for peer, copy in self._turn.copies.items() if copy.confirmed_ns < closed_ns)
        return (
            not set(self._writer.current).isdisjoint(lagging_peers) and self._node.now_ns() < closed_ns + STALL_S * NS_PER_S
        )

    def write_record(self, current: tuple[str, ...]) -> bool:
        """Have the voters record these nodes as current, if necessary. Return False, and log why, if that fails."""
        writer = self._writer
        floor = self._compute_floor(current)
        now_ns = self._node.now_ns()
        is_due = self._turn.closed_ns is not None or now_ns > self._recorded_ns + FLOOR_S * NS_PER_S
        if floor != writer.floor and (is_due or turn_of(floor) != turn_of(writer.floor)):
            writer.repeat()
        try:
            has_changed = set(current) != set(writer.current)
            if self._record.write(self._volume, writer, current, floor):
                self._recorded_ns = now_ns
            if has_changed:
                self._node.log(f"{self._volume.name}: current on {', '.join(current)}")
        except VolumeError as error:
            self._node.log(f"{self._volume.name}: {error}")
            is_writing = self._turn.closed_ns is None and now_ns < self._node.lease_ns(self._volume.name)
            if is_writing and not set(writer.current) <= set(current):
                self._note_unrecorded_lag(is_lagging=True)
            return False
        self._note_unrecorded_lag(is_lagging=self._turn.lacks_long_trial(current))
        return True

    def _note_unrecorded_lag(self, *, is_lagging: bool) -> None:
        """Note with the data whether the voters call a copy current that lacks more than `keep`. If that copy takes over,
        what it leaves behind here must not expire."""
        if is_lagging == (self._within_keep_from is not None):
            return
        files = self._node.files
        with suppress(VolumeError, OSError):  # the next record tries again
            lineage = files.lineage(self._volume)
            first_turn = self._writer.turn + 1 if self._within_keep_from is None else self._within_keep_from
            files.note_lineage(self._volume, replace(lineage, within_keep_from=first_turn))
            self._within_keep_from = lineage.within_keep_from if is_lagging else None

    def _compute_floor(self, current: tuple[str, ...]) -> str:
        """Return the newest snapshot that all the `current` nodes are known to have reached."""
        own_snapshot = self._turn.latest_snapshot or next_snapshot_name((), self._writer.turn)
        reached_snapshots = [own_snapshot, *(copy.snapshot for peer, copy in self._turn.copies.items() if peer in current)]
        return sort_snapshot_names(reached_snapshots)[0] if all(reached_snapshots) else self._writer.floor
