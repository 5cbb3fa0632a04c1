"""Remembers which node took each address last, across snapshots of the cluster. Pure.

The last heartbeat of a node counts for a while after the node has failed. If it reported an address that another node has
taken since, this report is void, even after the other node has released the address. A single snapshot cannot show that,
since the void report may be the only one left. So this class keeps the latest takeovers.
"""

from __future__ import annotations

from collections.abc import Mapping

from picluster.agent.observation.snapshot_builder import PeerReport
from picluster.core.frozen import replace
from picluster.core.model.inventory import Inventory
from picluster.core.model.messages import Held
from picluster.failover.configuration_step import supersedes


class LastTakeovers:
    """The node that took each address last, with the time and its epoch, as one observer has seen it."""

    def __init__(self) -> None:
        self._latest: dict[str, tuple[str, int, int]] = {}

    def use_inventory(self, inventory: Inventory) -> None:
        find_address = inventory.configuration.find_address
        self._latest = {address: takeover for address, takeover in self._latest.items() if find_address(address)}

    def drop_outdated_holds(self, reports: Mapping[str, PeerReport], now_ns: int) -> dict[str, PeerReport]:
        """Record the takeovers in the nodes' reports, and return the reports without addresses that others have taken
        since."""
        for name, report in reports.items():
            for held in _get_holds(report):
                taken_ns = now_ns - report.age_ns - held.held_for_us * 1_000
                self._record_takeover(held.address, name, taken_ns, report.heartbeat.epoch if report.heartbeat else 0)
        return {name: self._filter_holds(name, report) for name, report in reports.items()}

    def _record_takeover(self, address: str, name: str, taken_ns: int, epoch: int) -> None:
        """Record the named node as the last to take the address, unless another node's later takeover is known.

        A node that a recovery gave up takes nothing from a survivor, however late it does so. `taken_ns` is when the node
        took the address. `epoch` is that node's; if one epoch supersedes the other, that decides instead of the time.
        """
        holder, latest_ns, latest_epoch = self._latest.get(address, (name, taken_ns, epoch))
        is_later = taken_ns > latest_ns and not supersedes(latest_epoch, epoch)
        if holder == name or is_later or supersedes(epoch, latest_epoch):
            self._latest[address] = name, taken_ns, epoch

    def _filter_holds(self, name: str, report: PeerReport) -> PeerReport:
        """Return the named node's report with only those addresses that it was the last to take."""
        if report.heartbeat is None:
            return report
        valid_holds = tuple(held for held in report.heartbeat.holds if self._latest[held.address][0] == name)
        return replace(report, heartbeat=replace(report.heartbeat, holds=valid_holds))


def _get_holds(report: PeerReport) -> tuple[Held, ...]:
    """Return the addresses that a node holds according to its last heartbeat; none if there is no heartbeat."""
    return () if report.heartbeat is None else report.heartbeat.holds
