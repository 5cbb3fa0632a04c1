"""Lets an app without mounts start although all nodes with its newest files are down. Its containers get fresh layers."""

from __future__ import annotations

from picluster.core.conditions.reasons import Code, extract_error_reason
from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume, is_within
from picluster.errors import VolumeError
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.layers.places import LAYER_VOLUMES
from picluster.volumes.rules.messages import ListSnapshots

SILENT_NS = 60 * NS_PER_S
"""After a blackout, or in a reboot, the other Pi returns within this time."""
GAP_NS = 30 * NS_PER_S
"""A silence that nobody has observed for so long may have ended in between."""


class OlderLayerCopies:
    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._silences: dict[str, tuple[int, int]] = {}
        """When the nodes with each volume's newest data were first and last found silent."""
        self._verdicts: dict[str, tuple[str, bool]] = {}
        """The position of each copy that was searched, and whether it is dispensable."""

    def may_use(self, volume: Volume, refusal: VolumeError) -> bool:
        """Tell whether this node's copy may be used in spite of the refusal. Raises VolumeError."""
        reason = extract_error_reason(refusal)
        has_older_copy = reason.code is Code.DATA_ELSEWHERE and bool(reason.values[2:])
        if not is_within(volume.path, LAYER_VOLUMES) or not has_older_copy:
            return False
        if not all(self._is_silent(peer, volume) for peer in reason.value().split(" and ")):
            self._silences.pop(volume.name, None)
            return False
        now_ns = self._node.now_ns()
        first_ns, last_ns = self._silences.get(volume.name, (now_ns, now_ns))
        first_ns = first_ns if now_ns < last_ns + GAP_NS else now_ns
        self._silences[volume.name] = first_ns, now_ns
        return now_ns >= first_ns + SILENT_NS and self._is_dispensable(volume)

    def _is_silent(self, peer: str, volume: Volume) -> bool:
        if peer not in volume.nodes:  # it has left the inventory, and the owner decides
            return False
        try:
            self._node.call(peer, ListSnapshots(volume.name))
        except VolumeError:
            return True
        return False

    def _is_dispensable(self, volume: Volume) -> bool:
        position = self._node.files.position(volume)
        if self._verdicts.get(volume.name, ("", False))[0] != position:
            self._verdicts[volume.name] = position, self._node.files.has_dispensable_layers(volume)
        return self._verdicts[volume.name][1]
