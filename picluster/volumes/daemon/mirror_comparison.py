"""Compares the two files of a mirrored volume, block by block, while it is in use.

DRBD's own verification needs a setting with which it refuses to connect to a node that lacks it, so upgrades could not roll.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Protocol

from picluster.core.model.containers import Volume
from picluster.errors import VolumeError
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.rules.damage import BLOCK_BYTES
from picluster.volumes.rules.messages import DigestBlock

READINGS = 3
"""A write may be on its way. So a block counts as different only if both sides stay the same in so many readings."""


class Blocks(Protocol):
    """The blocks of a mirror's file, as `picluster.volumes.system.damage_scan.MirrorFile` reads them."""

    def count_blocks(self) -> int:
        """Return how many blocks of the mirror's file are compared between the nodes."""

    def digest(self, block: int) -> str:
        """Read one block of the mirror's file from storage, and return its hash, or an empty string if it is unreadable."""


class MirrorComparison:
    """Finds the damage of a mirror for `picluster.volumes.daemon.scrub`. Only the node that uses the volume compares."""

    def __init__(self, node: LocalNode, volume: Volume, file: Blocks, pause: Callable[[], object]) -> None:
        """Prepare to compare `file` with the peer's. `pause` lets writes that are on their way arrive."""
        self._node = node
        self._volume = volume
        self._file = file
        self._pause = pause
        self._peer = next(name for name in volume.nodes if name != node.name)

    def error_count(self) -> int:
        """Return 0, since the kernel counts no checksum errors for a mirror."""
        return 0

    def find_damage(self, _paths: Iterable[str] = (), /) -> Iterator[str]:
        """Yield a description of each block that is unreadable, or differs between the nodes in repeated readings.

        The whole mirror is read; `_paths` is ignored. Raises VolumeError unless the mirror is in use on this node and in
        sync, when the copies are meant to be equal.
        """
        if self._node.disks.state(self._volume).role != "Primary":
            raise VolumeError("a mirror can only be checked on the node where it is in use")
        for block in range(self._file.count_blocks()):
            digests = self._read_digests(block)
            local_digest, peer_digest = digests
            location = f"at {block * BLOCK_BYTES // 1_000_000} MB"
            if not (local_digest and peer_digest):
                yield f"{self._peer if local_digest else self._node.name} cannot read its copy {location}"
            elif local_digest != peer_digest and all(
                self._read_digests(block, again=True) == digests for _ in range(READINGS - 1)
            ):
                yield f"{self._node.name} and {self._peer} differ {location}"

    def _read_digests(self, block: int, *, again: bool = False) -> tuple[str, str]:
        """Return the digests of a block on this node and on the peer, after a pause if `again` is set. Raises VolumeError
        unless the mirror is in sync."""
        if again:
            self._pause()
        digests = self._file.digest(block), self._node.call(self._peer, DigestBlock(self._volume.name, block)).digest
        if not self._node.disks.state(self._volume).is_whole:
            raise VolumeError(f"{self._peer} has no complete copy")
        return digests
