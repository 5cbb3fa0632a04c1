"""Remembers which node took each address last, across snapshots of the cluster. Pure.

The last heartbeat of a node counts for a while after the node has failed. If it reported an address that another node has
taken since, this report is void, even after the other node has released the address. A single snapshot cannot show that,
since the void report may be the only one left. So this class keeps the latest takeovers.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from picluster.agent.observation.snapshot_builder import PeerReport
from picluster.core.model.messages import Held
from picluster.failover.configuration_step import supersedes


class LastTakeovers:
    """For each address the node that took it last, and when, as one observer has seen it."""

    def __init__(self) -> None:
        self._latest: dict[str, tuple[str, int, int]] = {}

    def valid(self, testimonies: Mapping[str, PeerReport], now_ns: int) -> dict[str, PeerReport]:
        """The reports, without addresses that another node has taken since."""
        for name, testimony in testimonies.items():
            for held in _claims(testimony):
                taken_ns = now_ns - testimony.age_ns - held.held_for_us * 1_000
                self._note(held.address, name, taken_ns, testimony.heartbeat.epoch if testimony.heartbeat else 0)
        return {name: self._without_void(name, testimony) for name, testimony in testimonies.items()}

    def _note(self, address: str, name: str, taken_ns: int, epoch: int) -> None:
        """A node that a recovery gave up takes nothing from a survivor, however late it does so."""
        holder, latest_ns, latest_epoch = self._latest.get(address, (name, taken_ns, epoch))
        is_later = taken_ns > latest_ns and not supersedes(latest_epoch, epoch)
        if holder == name or is_later or supersedes(epoch, latest_epoch):
            self._latest[address] = name, taken_ns, epoch

    def _without_void(self, name: str, testimony: PeerReport) -> PeerReport:
        if testimony.heartbeat is None:
            return testimony
        valid = tuple(held for held in testimony.heartbeat.holds if self._latest[held.address][0] == name)
        return replace(testimony, heartbeat=replace(testimony.heartbeat, holds=valid))


def _claims(testimony: PeerReport) -> tuple[Held, ...]:
    return () if testimony.heartbeat is None else testimony.heartbeat.holds
