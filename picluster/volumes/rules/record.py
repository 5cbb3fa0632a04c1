"""The record of a volume: which data it has, and the nodes whose copy is current. Each voter keeps it on its disk.

Only the node that holds the lease of the volume's address writes it, and a write counts once a majority of the voters has it
while that lease still lasts:

    open       before the service starts, the holder reads a majority and begins a *turn* above the highest one
    stale      a copy that is not confirmed in time is marked stale, so its node cannot start the service with old data
    return     a copy that was brought up to date is current again

Two majorities share a voter. So whoever opens the volume next sees every write that an earlier holder relied on: that holder
completed it before its lease ended, and the next one reads after that.

A start that fails or stalls may leave its first record with some voters. That record must never outrank a later holder's.
So a turn begins only after a majority has the turn before it, and a holder writes a second record at once.

A voter without a record counts only if all voters answer. It may have got a new disk: then what it does not know proves
nothing.

After `picluster recover`, the nodes that were given up may return and begin turns of their own. So the turns of a recovered
cluster begin far above theirs: no snapshot gets the name of another one, and the survivors' data is the newer.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from picluster.core.majority import is_majority
from picluster.errors import NewVolumeWaitsError, VolumeWaitsError
from picluster.failover.configuration_step import supersedes
from picluster.volumes.migrations import was_opened_without_identity
from picluster.volumes.rules.snapshots import turn_of

TURNS_OF_AN_EPOCH = 1_000_000


def first_turn(epoch: int) -> int:
    """Return the number above which the turns of this epoch begin; 0 before any recovery."""
    return epoch * TURNS_OF_AN_EPOCH if supersedes(epoch, 0) else 0


def epoch_of(turn: int) -> int:
    """Return the epoch of the recovery to which a turn belongs, or 0 for a turn before any recovery."""
    return turn // TURNS_OF_AN_EPOCH


@dataclass(frozen=True, slots=True, order=True)
class Record:
    """Records are ordered by turn and count; two writers that tried the same turn differ by their names."""

    turn: int = 0
    """Counts the openings of the volume; 0: nothing was recorded yet."""
    count: int = 0
    """Counts the changes within a turn; 0: nobody has opened the volume, and `current` is to begin it."""
    writer: str = ""
    current: tuple[str, ...] = ()
    """The nodes whose copy is current."""
    identity: str = ""
    """The identity of the data (`picluster.volumes.rules.lineage`); empty if it has none yet."""
    floor: str = ""
    """The name of a snapshot. Every current copy has reached it, so a node with less has an old card."""

    @property
    def had_data(self) -> bool:
        """Whether the volume has ever had data. It is False for a new volume, also if its first start has failed."""
        has_progressed = bool(self.floor) or self.count > 1 or len(self.current) > 1
        return has_progressed or was_opened_without_identity(self.turn, self.identity)

    @property
    def position(self) -> str:
        """The position `TURN-COUNT` of a mirror, which has no snapshots. A copy that is current in this record has all that
        was written until then."""
        return f"{self.turn}-{self.count}"

    def plain(self) -> list[Any]:
        """Return the record as a JSON list for files and messages. It has exactly four values, of which the third
        joins three fields."""
        return [self.turn, self.count, f"{self.writer} {self.identity} {self.floor}".rstrip(), list(self.current)]


def read_record(values: Any) -> Record:
    """Build a record from the JSON list that `Record.plain` returns. Raises TypeError or ValueError."""
    turn, count, joined_fields, current = values
    if [type(value) for value in (turn, count, joined_fields, current)] != [int, int, str, list]:
        raise TypeError(f"{values!r} is not a record")
    writer, identity, floor = [*joined_fields.split(" "), "", ""][:3]
    return Record(turn, count, writer, tuple(map(str, current)), identity, floor)


def choose_newest_record(answers: Mapping[str, Record], voters: Sequence[str], nodes: Sequence[str]) -> Record:
    """Return the newest record among the voters' answers. Raises VolumeWaitsError unless all voters have answered, or a
    majority has answered with a written record.

    `nodes` are the nodes of the volume. If nothing was recorded yet, the first one is current, since it has the initial
    data.
    """
    written_records = {voter: record for voter, record in answers.items() if voter in voters and record.turn}
    silent_voters = [voter for voter in voters if voter not in answers]
    if silent_voters and not is_majority(written_records, voters):
        silence = f"silent: {', '.join(silent_voters)}"
        if written_records:
            raise VolumeWaitsError(f"waits for a majority of the voters; {silence}")
        raise NewVolumeWaitsError(f"waits for all voters because this volume is new; {silence}")
    return max(written_records.values(), default=Record(current=tuple(nodes[:1])))


def is_settled(turn: int, answers: Mapping[str, Record], voters: Sequence[str]) -> bool:
    """Return whether a majority of the voters has reached this turn, so that the next one may begin."""
    return is_majority([voter for voter, answer in answers.items() if answer.turn >= turn], voters)


class RecordWriter:
    """The records of the node that has opened a volume.

    A write that no majority has confirmed may still be with some voters, and count later. So each attempt gets a number of
    its own, and after one that failed the next one is due, even if nothing has changed.
    """

    def __init__(self, node: str, turn: int, current: tuple[str, ...], identity: str = "", floor: str = "") -> None:
        """Begin the records of a turn. `current` are the current nodes of the previous record."""
        self.turn = turn
        """The turn in which the volume was opened. Its snapshots are named after it."""
        self.current = current
        """The nodes that the latest confirmed record has."""
        self.identity = identity
        self.floor = floor
        """The floor of the latest confirmed record."""
        self._node = node
        self._latest = Record(turn)
        self._is_confirmed = False
        self._has_begun = False

    def prepare_record(self, current: tuple[str, ...], floor: str = "") -> Record | None:
        """Return the next record to write if these copies are current now, or None if the voters have that already.

        The writer remembers a new record as its latest, and as unconfirmed. Another floor alone is no reason to write.
        """
        if self._is_confirmed and set(current) == set(self.current):
            return None
        previous = self._latest
        self._is_confirmed = False
        self._latest = Record(previous.turn, previous.count + 1, self._node, current, self.identity, floor or self.floor)
        return self._latest

    def is_unknown_to(self, answers: Mapping[str, Record]) -> bool:
        """Return whether some voter has another record than the latest, such as a voter with a new disk.

        `answers` has the records by voter. Only an older or a stray record counts, and a missing answer does not.
        """
        return any(answer < self._latest or self._is_stray(answer) for answer in answers.values())

    def overtake(self, answers: Mapping[str, Record]) -> Record | None:
        """Continue in a turn above the stray record of a node that never used the volume. Return that record, or None if the
        answers have none.

        After a stray record, the writer counts as unconfirmed, so its record has to be written again.
        """
        stray = max(filter(self._is_stray, answers.values()), default=None)
        if stray is not None:
            self._latest = Record(stray.turn + 1, 1)
            self._is_confirmed = False
        return stray

    def _is_stray(self, record: Record) -> bool:
        """Return whether a record outranks this writer's, but was only left by another node's failed start. A record that
        tells of later data is not stray: then this node is behind."""
        is_first = record.count == 1 and turn_of(record.floor) <= self.turn and record.identity in ("", self.identity)
        return self._has_begun and record > self._latest and is_first

    def repeat(self) -> None:
        """Make the record due to be written again, although nothing has changed."""
        self._is_confirmed = False

    def mark_confirmed(self, record: Record) -> None:
        """Note that a majority has stored the record that was prepared last. After the first of a turn, a second one is
        due."""
        self._is_confirmed = self._has_begun
        self._has_begun = True
        self.current = record.current
        self.floor = record.floor
