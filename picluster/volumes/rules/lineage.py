"""Which data a copy has, and whether a service may use it.

The record names nodes, but a node may get a new card, or the image of an old one. So each copy also tells

    its identity     made when a volume begins, and when a user starts it empty. Everything else keeps it
    its position     the name of the newest snapshot whose data it has (`picluster.volumes.rules.snapshots`)
    its ancestors    the positions from which the last turns continued

An empty identity is that of 0.3.0 or earlier, and equals any other.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import Enum, auto

from picluster.volumes.rules.record import Record
from picluster.volumes.rules.snapshots import is_before, sorted_names, turn_of

MOST_ANCESTORS = 32
PROTOCOL = 1


@dataclass(frozen=True, slots=True)
class Lineage:
    identity: str = ""
    ancestors: tuple[str, ...] = ()
    """The oldest first."""
    replaces_turn: int = 0
    """A user has started the volume empty, since the data of this turn was lost; 0 once the record tells that."""

    def continued(self, position: str, identity: str) -> Lineage:
        """Of a turn that begins with the data of that position."""
        ancestors = dict.fromkeys(filter(None, (*self.ancestors, position)))
        return Lineage(identity, tuple(ancestors)[-MOST_ANCESTORS:])

    def includes(self, name: str, newest: str) -> bool:
        """Whether the snapshot `newest`, which has this lineage, is known to descend from the snapshot `name`."""
        return any(turn_of(end) == turn_of(name) and not is_before(end, name) for end in (*self.ancestors, newest))


@dataclass(frozen=True, slots=True)
class Holding:
    """What a node has of a volume."""

    have: tuple[str, ...] = ()
    """Its complete snapshots, the oldest first."""
    position: str = ""
    """Empty: it has no data."""
    lineage: Lineage = Lineage()
    is_open: bool = False
    """Whether a service uses it there. Replicators of 0.5.0 do not tell."""
    spooled: str = ""
    """The last of its snapshots, if that is only in its spool. The next difference should rest on the one before."""
    bases: tuple[str, ...] = ()
    """Those of its snapshots that it keeps only for the spools of other nodes."""
    protocol: int = 0
    """From 1 on, it has a spool, and takes packed streams. Replicators of 0.5.0 do not tell."""

    @property
    def applied(self) -> tuple[str, ...]:
        return tuple(name for name in self.have if name != self.spooled)

    @property
    def proving(self) -> tuple[str, ...]:
        """Its snapshots without the bases, which are older than what the copies have confirmed."""
        return tuple(name for name in self.have if name not in self.bases)

    @property
    def reached(self) -> str:
        """Its position, also if it has 0.3.0, which tells only the snapshots."""
        return self.position or "".join(self.have[-1:])


class Obstacle(Enum):
    ELSEWHERE = auto()
    """Another node has newer data."""
    OLD = auto()
    """The newest data is gone, and the node that is named has the best that is left."""
    LOST = auto()
    """No node of the volume has any data."""
    SILENT = auto()
    """This node has no data, and a node that may have some does not answer."""


@dataclass(frozen=True, slots=True)
class Refusal:
    obstacle: Obstacle
    nodes: tuple[str, ...] = ()
    """Those that have the data, or may have it."""


def is_same(identity: str, other: str) -> bool:
    return identity == other or not identity or not other


def valid_record(record: Record, holdings: Mapping[str, Holding | None]) -> Record:
    """The record; but if a user has started the volume empty on one of these nodes, only the data there counts."""
    for node, holding in holdings.items():
        if holding and holding.position and 0 < record.turn == holding.lineage.replaces_turn:
            return replace(record, current=(node,), identity=holding.lineage.identity, floor="")
    return record


def refusal(node: str, record: Record, own: Holding, others: Mapping[str, Holding | None]) -> Refusal | None:
    """Why a service may not use the copy on this node; None: it may. `others` are the other nodes of the volume, with None
    for one that is silent or was not asked. Their silence refuses nothing that the record allows."""
    record = valid_record(record, {node: own, **others})
    current = {other: holding for other, holding in others.items() if other in record.current}
    good = {other: holding for other, holding in current.items() if holding and _satisfies(holding, record)}
    if node in record.current and _satisfies(own, record):
        # A writer has everything that it has sent, and keeps the snapshot that a current copy has confirmed last.
        proof = slice(-1, None) if record.writer == node else slice(1)
        ahead = tuple(other for other, holding in good.items() if is_before(own.reached, "".join(holding.proving[proof])))
        return Refusal(Obstacle.ELSEWHERE, ahead) if ahead else None
    holdings = sorted({node: own, **others}.items())
    older = {holding.reached: other for other, holding in holdings if holding and holding.reached}
    if not record.had_data and not older:
        return None if node in record.current else Refusal(Obstacle.ELSEWHERE, record.current)
    if good:
        return Refusal(Obstacle.ELSEWHERE, tuple(good))
    silent = tuple(other for other, holding in others.items() if holding is None)
    if unseen := tuple(other for other in silent if other in current):
        return Refusal(Obstacle.SILENT if node in record.current and not own.reached else Obstacle.ELSEWHERE, unseen)
    former = tuple(other for other in record.current if other != node and other not in others)  # not in the inventory
    if older:
        return Refusal(Obstacle.ELSEWHERE, former) if former else Refusal(Obstacle.OLD, (older[sorted_names(older)[-1]],))
    return Refusal(Obstacle.SILENT, silent) if silent else Refusal(Obstacle.LOST, former)


def _satisfies(holding: Holding, record: Record) -> bool:
    """Whether it has the data that the record promises of a current copy."""
    is_recent = bool(holding.reached) and not is_before(holding.reached, record.floor)
    return is_recent and is_same(holding.lineage.identity, record.identity)
