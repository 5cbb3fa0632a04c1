"""The record of a volume: the nodes whose copy is current. Each voter keeps it on its disk.

Only the node that holds the lease of the volume's address writes it, and a write counts once a majority of the voters has it
while that lease still lasts:

    open       before the service starts, the holder reads a majority and begins a *turn* above the highest one
    strike     a copy that is not confirmed in time is struck out, so its node cannot start the service with old data
    return     a copy that was brought up to date is current again

Two majorities share a voter. So whoever opens the volume next sees every write that an earlier holder relied on: that holder
completed it before its lease ended, and the next one reads after that.

A voter without a record counts only if all voters answer. It may have got a new disk: then what it does not know proves
nothing.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from picluster.errors import VolumeWaitsError

__all__ = ["Record", "Writer", "is_majority", "newest"]


@dataclass(frozen=True, slots=True, order=True)
class Record:
    """Records are ordered by turn and count; two writers that tried the same turn differ by their names."""

    turn: int = 0
    """Counts the openings of the volume; 0: nothing was recorded yet."""
    count: int = 0
    """Counts the changes within a turn."""
    writer: str = ""
    current: tuple[str, ...] = ()
    """The nodes whose copy is current."""


def is_majority(count: int, voters: Sequence[str]) -> bool:
    return 2 * count > len(voters)


def newest(answers: Mapping[str, Record], voters: Sequence[str], nodes: Sequence[str]) -> Record:
    """The valid record, from what the voters answered. `nodes` are those of the volume: the first one has the first data.
    Raises VolumeWaitsError where the answers do not suffice."""
    written = [record for voter, record in answers.items() if voter in voters and record.turn]
    silent = [voter for voter in voters if voter not in answers]
    if silent and not is_majority(len(written), voters):
        what = "a majority of the voters" if written else "all voters, since this volume is new"
        raise VolumeWaitsError(f"waits for {what}; silent: {', '.join(silent)}")
    return max(written, default=Record(current=tuple(nodes[:1])))


class Writer:
    """The records of the node that has opened a volume.

    A write that no majority has confirmed may still be with some voters, and count later. So each attempt gets a number of
    its own, and after one that failed the next one is due, even if nothing has changed.
    """

    def __init__(self, node: str, turn: int, current: tuple[str, ...]) -> None:
        """`current` are the nodes of the record before."""
        self.turn = turn
        self.current = current
        """The nodes that the latest confirmed record has."""
        self._node = node
        self._count = 0
        self._confirmed = False

    def next(self, current: tuple[str, ...]) -> Record | None:
        """The record to write, if these copies are current now; None where the voters have it already."""
        if self._confirmed and set(current) == set(self.current):
            return None
        self._confirmed, self._count = False, self._count + 1
        return Record(self.turn, self._count, self._node, current)

    def is_unknown_to(self, answers: Mapping[str, Record]) -> bool:
        """Whether some voter lacks the latest record, such as one with a new disk."""
        return any((one.turn, one.count) < (self.turn, self._count) for one in answers.values())

    def repeat(self) -> None:
        """Write it again, though nothing has changed."""
        self._confirmed = False

    def confirmed(self, record: Record) -> None:
        """A majority has the record that `next` returned last."""
        self._confirmed, self.current = True, record.current
