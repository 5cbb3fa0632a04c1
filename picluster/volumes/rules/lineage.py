"""Which data a copy has, and whether a service may use it.

The record names nodes, but a node may get a new card, or the image of an old one. So each copy also tells

    its identity     made when a volume begins, and when a user starts it empty. Everything else keeps it
    its position     the name of the newest snapshot whose data it has (`picluster.volumes.rules.snapshots`)
    its ancestors    the positions from which the last turns continued

A copy that has no identity yet has an empty one, which equals any other.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from enum import Enum, auto

from picluster.core.frozen import frozen_dataclass
from picluster.volumes.migrations import continues_without_ancestors
from picluster.volumes.rules.record import Record, epoch_of
from picluster.volumes.rules.snapshots import is_before, sort_snapshot_names, turn_of

MOST_ANCESTORS = 32


@frozen_dataclass
class Lineage:
    """The identity and history of a copy's data."""

    identity: str = ""
    ancestors: tuple[str, ...] = ()
    """The positions from which the last turns continued, the oldest first."""
    replaces_turn: int = 0
    """A user has started the volume empty, since the data of this turn was lost; 0 once the record tells that."""
    within_keep_from: int = 0
    """Each takeover from this turn on began with a current copy, and so left at most `keep` behind. It is 0 after a user has
    accepted an older copy, and in what 0.9.0 or earlier has stored."""

    def continue_from(self, position: str, identity: str, recorded_turn: int | None = None) -> Lineage:
        """Return the lineage of a new turn that begins with the data at `position`.

        `identity` is the ID of the data, and replaces this lineage's. Only the last `MOST_ANCESTORS` positions are kept.
        `recorded_turn` is that of the record which calls this copy current, if a service is about to use it.
        """
        ancestors = dict.fromkeys(filter(None, (*self.ancestors, position)))
        within_keep_from = self.within_keep_from
        if not within_keep_from and recorded_turn is not None:
            within_keep_from = max(recorded_turn, self.replaces_turn + 1)
        return Lineage(identity, tuple(ancestors)[-MOST_ANCESTORS:], within_keep_from=within_keep_from)

    def includes(self, name: str, newest: str) -> bool:
        """Return whether the snapshot `newest`, which has this lineage, is known to descend from the snapshot `name`."""
        return any(turn_of(end) == turn_of(name) and not is_before(end, name) for end in (*self.ancestors, newest))

    def continues(self, name: str, newest: str, parent: str) -> bool:
        """Return whether the snapshot `newest`, which arrives as a difference to `parent`, continues the snapshot `name`.

        A parent is merely a snapshot that both nodes have: it may be abandoned, or have reached the sender after its turn
        began.
        """
        return self.includes(name, newest) or continues_without_ancestors(self.ancestors, name, parent)


@frozen_dataclass
class Holding:
    """What a node has of a volume."""

    have: tuple[str, ...] = ()
    """The names of the node's complete snapshots, the oldest first."""
    position: str = ""
    """The newest snapshot whose data the node has; empty if it has no data."""
    lineage: Lineage = Lineage()
    is_open: bool = False
    """Whether a service uses it there."""
    spooled: str = ""
    """The last of its snapshots, if that is only in its spool. The next difference should rest on the one before."""
    bases: tuple[str, ...] = ()
    """The snapshots that the node keeps only for the spools of other nodes."""

    @property
    def applied_snapshots(self) -> tuple[str, ...]:
        """The node's snapshots, except the one that is only in its spool."""
        return tuple(name for name in self.have if name != self.spooled)

    @property
    def snapshots_without_bases(self) -> tuple[str, ...]:
        """The node's snapshots, except the spool bases, which are older than what the copies have confirmed."""
        return tuple(name for name in self.have if name not in self.bases)


class Obstacle(Enum):
    ELSEWHERE = auto()
    """Another node has newer data."""
    OLD = auto()
    """The newest data is gone, and the node that is named has the best that is left."""
    LOST = auto()
    """No node of the volume has any data."""
    SILENT = auto()
    """This node has no data, and a node that may have some does not answer."""


@frozen_dataclass
class Refusal:
    obstacle: Obstacle
    nodes: tuple[str, ...] = ()
    """The nodes that have the data, or may have it."""


def is_same_identity(identity: str, other: str) -> bool:
    """Return whether two data identities match. An empty one matches any other."""
    return identity == other or not identity or not other


def is_loss_within_keep(own: Lineage, own_turn: int, successor: Lineage, successor_turn: int) -> bool:
    """Return whether a node's data of `own_turn` is known to have no more than `keep` of changes that the successor lacks.

    Snapshots cannot tell, since none are taken while the other nodes are away. After a recovery, both sides may have written
    for any time.
    """
    is_covered = 0 < successor.within_keep_from <= own_turn and own.within_keep_from <= own_turn
    return is_covered and epoch_of(own_turn) == epoch_of(successor_turn)


def apply_empty_start(record: Record, holdings: Mapping[str, Holding | None]) -> Record:
    """Return the record, changed so that only one node's data counts if a user has started the volume empty there.

    `holdings` has what each node holds, or None for a silent one. Only an empty start that replaces the record's own turn
    counts.
    """
    for node, holding in holdings.items():
        if holding and holding.position and 0 < record.turn == holding.lineage.replaces_turn:
            return replace(record, current=(node,), identity=holding.lineage.identity, floor="")
    return record


def find_copy_refusal(
    node: str, record: Record, local_holding: Holding, others: Mapping[str, Holding | None]
) -> Refusal | None:
    """Return why a service may not use the copy on this node, or None if it may. The obstacle is that another node has
    the newest data (`ELSEWHERE`), a silent node may have it (`SILENT`), only an older copy is left (`OLD`), or none is
    (`LOST`).

    `others` are the other nodes of the volume, with None for one that is silent or was not asked. Their silence refuses
    nothing that the record allows.
    """
    record = apply_empty_start(record, {node: local_holding, **others})
    current_holdings = {other: holding for other, holding in others.items() if other in record.current}
    up_to_date = {
        other: holding for other, holding in current_holdings.items() if holding and _has_recorded_data(holding, record)
    }
    if node in record.current and _has_recorded_data(local_holding, record):
        nodes_ahead = tuple(
            other for other, holding in up_to_date.items() if _is_behind(local_holding, holding, record.writer == node)
        )
        return Refusal(Obstacle.ELSEWHERE, nodes_ahead) if nodes_ahead else None
    holdings = sorted({node: local_holding, **others}.items())
    node_by_position = {holding.position: other for other, holding in holdings if holding and holding.position}
    if not record.had_data and not node_by_position:
        return None if node in record.current else Refusal(Obstacle.ELSEWHERE, record.current)
    if up_to_date:
        return Refusal(Obstacle.ELSEWHERE, tuple(up_to_date))
    silent_nodes = tuple(other for other, holding in others.items() if holding is None)
    if silent_current_nodes := tuple(other for other in silent_nodes if other in current_holdings):
        return Refusal(
            Obstacle.SILENT if node in record.current and not local_holding.position else Obstacle.ELSEWHERE,
            silent_current_nodes,
        )
    former_nodes = tuple(other for other in record.current if other != node and other not in others)  # not in the inventory
    if node_by_position:
        return (
            Refusal(Obstacle.ELSEWHERE, former_nodes)
            if former_nodes
            else Refusal(Obstacle.OLD, (node_by_position[sort_snapshot_names(node_by_position)[-1]],))
        )
    return Refusal(Obstacle.SILENT, silent_nodes) if silent_nodes else Refusal(Obstacle.LOST, former_nodes)


def _is_behind(local: Holding, other: Holding, is_last_writer: bool) -> bool:
    """Return whether the other node's snapshots prove that this node has lost data, as with the image of an old card.

    A writer has everything that it has sent, and keeps the snapshot that a current copy has confirmed last. The record may
    name a node whose start has failed, so the data tells too: only its writer has a position that is no snapshot yet.
    """
    position = local.position
    snapshots = other.snapshots_without_bases
    written_turn = 0 if position in local.have else turn_of(position)
    sent_from_here = (name for name in snapshots if is_last_writer or turn_of(name) == written_turn)
    return any(is_before(position, name) for name in (*snapshots[:1], *sent_from_here))


def _has_recorded_data(holding: Holding, record: Record) -> bool:
    """Return whether a node has the data that the record promises of a current copy."""
    is_recent = bool(holding.position) and not is_before(holding.position, record.floor)
    return is_recent and is_same_identity(holding.lineage.identity, record.identity)
