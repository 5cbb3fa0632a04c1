"""Lets a new volume begin where the other services of its address run, so that these need not move to its first node.

That is safe only if there is no data: no voter has a record, and each node of the volume answers that it has neither a copy
nor files at the volume's path. In any other case the first node begins, as `picluster.volumes.rules.record` says.
"""

from __future__ import annotations

from picluster.core.model.containers import Volume
from picluster.errors import NewVolumeWaitsError, VolumeError
from picluster.volumes.daemon.majority_record import MajorityRecord
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.rules.messages import AskBlank, Blank


class FirstCopy:
    def __init__(self, node: LocalNode, record: MajorityRecord) -> None:
        self._node = node
        self._record = record
        self._was_in_use: dict[str, bool] = {}
        """Whether a service has run at the address of each volume here. It stops for an update that brings the volume."""

    def notice(self, volume: Volume) -> None:
        """Call this before the volume is first opened. Its services' own processes count only then, as an earlier version,
        unless they are a start that has waited for this replicator."""
        node = self._node
        if volume.name not in self._was_in_use:
            is_running = bool(node.running_at_address(volume.name))
            self._was_in_use[volume.name] = node.has_layers(volume.name) or (is_running and not node.is_awaited(volume.name))

    def may_begin_here(self, volume: Volume) -> bool:
        """Raises VolumeWaitsError if only a silent node could tell."""
        node = self._node
        if set(node.running_at_address(volume.name)) - set(node.users(volume.name)):
            self._was_in_use[volume.name] = True
        if not self._was_in_use.get(volume.name) or not self.answer(volume).is_blank or self._record.read(volume).turn:
            return False
        silent_nodes = []
        for other in (other for other in volume.nodes if other != node.name):
            try:
                if not node.call(other, AskBlank(volume.name)).is_blank:
                    return False
            except VolumeError:
                silent_nodes.append(other)
        if silent_nodes:
            raise NewVolumeWaitsError(
                f"waits for all its nodes because this volume is new; not responding: {', '.join(silent_nodes)}"
            )
        return True

    def claim(self, volume: Volume) -> bool:
        """Make this node the one that begins the volume, if it may. Raises VolumeWaitsError."""
        if not self.may_begin_here(volume):
            return False
        self._record.claim_new(volume)
        return True

    def answer(self, volume: Volume) -> Blank:
        """Raises VolumeError or OSError."""
        node = self._node
        if volume.mirrored:
            has_copy = node.disks.prepare(volume).disk != "Inconsistent"
        else:
            node.files.prepare(volume)
            has_copy = bool(node.files.position(volume))
        return Blank(not has_copy and not node.has_initial_data(volume))
