"""Finds out whether a service may use this node's snapshot copy of a volume (`picluster.volumes.rules.lineage`)."""

from __future__ import annotations

from collections.abc import Callable

from picluster.core.conditions.reasons import Code, encode_copy_age, make_reason
from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume
from picluster.errors import DataElsewhereError, DataLostError, VolumeError, VolumeWaitsError
from picluster.failover.configuration_step import supersedes
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.rules.lineage import Holding, Obstacle, Refusal, apply_empty_start, find_copy_refusal
from picluster.volumes.rules.messages import ListSnapshots
from picluster.volumes.rules.record import Record, epoch_of


class CopyChecks:
    """Compares this node's copies with the voters' record and with the other nodes.

    A card is only exchanged while the replicator is down. So a copy is compared with the others after the replicator's
    start, and a takeover does not wait for the node that has just died.
    """

    def __init__(self, node: LocalNode, on_seen_open: Callable[[Volume], None] = lambda _volume: None) -> None:
        """Begin with no copy checked. `on_seen_open` is called when another node reports that it uses the volume."""
        self._node = node
        self._on_seen_open = on_seen_open
        self._compared: dict[str, bool] = {}
        """The volumes whose copy has passed a comparison, and whether all nodes took part."""
        self._identities: dict[str, str] = {}
        self._trusted_ns: dict[str, int] = {}
        """The time at which this node's copy last had the newest data, by volume."""

    def read_local_holding(self, volume: Volume) -> Holding:
        """Return the snapshots, position and lineage of this node's copy. Raises VolumeError."""
        files = self._node.files
        return Holding(tuple(files.snapshots(volume)), files.position(volume), files.lineage(volume))

    def trust(self, volume: Volume) -> None:
        """Remember that this node's copy has the newest data now, and so needs no comparison with other nodes."""
        self._compared[volume.name] = True
        self._trusted_ns[volume.name] = self._node.now_ns()

    def get_peer_identity(self, volume: Volume) -> str:
        """Return the data identity that was last seen on another current copy, or an empty string."""
        return self._identities.get(volume.name, "")

    def check(self, volume: Volume, record: Record, *, is_urgent: bool) -> tuple[Record, Holding]:
        """Raise VolumeError unless a service may use this node's copy. Return the valid record, and what this node has. A
        copy is refused if the newest data is on another node or lost, or if a silent node may have it.

        The other nodes are asked if necessary. `is_urgent` means that a service is waiting to start, so they are asked in
        fewer cases. Whether all of them have answered is remembered, with the identity of their data, so that later calls
        need not ask. A refusal clears the mark that the copy was compared.
        """
        node_name = self._node.name
        local_holding = self.read_local_holding(volume)
        others: dict[str, Holding | None] = {other: None for other in volume.nodes if other != node_name}
        is_compared = volume.name in self._compared if is_urgent else self._compared.get(volume.name, False)
        copy_refusal = find_copy_refusal(node_name, record, local_holding, others)
        # The start of a copy that was marked stale is refused at once.
        is_stale = node_name not in record.current and is_urgent and bool(local_holding.position)
        if (copy_refusal and not is_stale) or (not copy_refusal and not is_compared):
            others = {other: self._ask_for_holding(other, volume, record) for other in others}
            if any(holding and holding.is_open for holding in others.values()) and not is_urgent:
                self._on_seen_open(volume)
            local_holding = self.read_local_holding(volume)  # a snapshot may have arrived meanwhile
            copy_refusal = find_copy_refusal(node_name, record, local_holding, others)
            self._compared[volume.name] = None not in others.values()
            identities = (
                holding.lineage.identity for other, holding in others.items() if holding and other in record.current
            )
            self._identities[volume.name] = max(identities, default="")
        if copy_refusal:
            self._compared.pop(volume.name, None)
            is_usable = local_holding.position and (
                copy_refusal.obstacle is Obstacle.ELSEWHERE or copy_refusal.nodes == (node_name,)
            )
            raise _build_refusal_error(
                copy_refusal, volume, self._describe_copy_age(volume, local_holding) if is_usable else ()
            )
        return apply_empty_start(record, {node_name: local_holding, **others}), local_holding

    def _describe_copy_age(self, volume: Volume, local_holding: Holding) -> tuple[str, ...]:
        """Return the age of this node's copy, as arguments for a message. A Pi's time of day may be wrong, so it only serves
        for a copy that this process has not received."""
        if local_holding.position in local_holding.have and volume.name in self._trusted_ns:
            return encode_copy_age((self._node.now_ns() - self._trusted_ns[volume.name]) / NS_PER_S)
        copied_s = self._node.files.copied_at(volume)
        return encode_copy_age(None if copied_s is None else self._node.wall_s() - copied_s, is_by_wall_clock=True)

    def ask_for_data(self, peer: str, volume: Volume) -> bool:
        """Return whether another node answers, and has data of the volume."""
        try:
            return bool(self._node.call(peer, ListSnapshots(volume.name)).position)
        except VolumeError:
            return False

    def ask_for_use(self, peer: str, volume: Volume) -> bool:
        """Return whether another node answers, and has the volume open."""
        try:
            return self._node.call(peer, ListSnapshots(volume.name)).is_open
        except VolumeError:
            return False

    def _ask_for_holding(self, peer: str, volume: Volume, record: Record) -> Holding | None:
        """Ask another node what it has of the volume, and return None if it is silent. A silent node that a recovery has
        given up counts as empty."""
        try:
            return self._node.call(peer, ListSnapshots(volume.name))
        except VolumeError:
            is_given_up = peer not in self._node.voters() and supersedes(self._node.epoch(), epoch_of(record.turn))
            return Holding() if is_given_up and record.had_data else None


def _build_refusal_error(copy_refusal: Refusal, volume: Volume, age: tuple[str, ...]) -> VolumeError:
    """Return the exception that explains a refusal. `age` is empty unless this node has a copy that the owner could
    accept."""
    nodes = " and ".join(copy_refusal.nodes)
    elsewhere = make_reason(Code.DATA_ELSEWHERE, nodes)
    match copy_refusal.obstacle:
        case Obstacle.ELSEWHERE:
            return DataElsewhereError(make_reason(Code.DATA_ELSEWHERE, nodes, volume.name, *age) if age else elsewhere)
        case Obstacle.SILENT:
            return VolumeWaitsError(f"waits for {nodes}: this node has lost its data")
        case Obstacle.OLD:
            return DataElsewhereError(make_reason(Code.NEWEST_DATA_LOST, nodes, volume.name, *age))
        case Obstacle.LOST:
            return DataLostError(elsewhere if nodes else make_reason(Code.DATA_LOST, volume.name))
