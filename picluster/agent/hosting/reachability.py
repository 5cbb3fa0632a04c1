"""What other nodes say of a client's way to this node's services, and what this node says of theirs.

The companions try these ways (`picluster.services.probes`). A way is blocked only if every peer that can tell says so.
"""

from __future__ import annotations

from collections.abc import Iterable

from picluster.agent.requests import ProbeResults
from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.frozen import replace
from picluster.core.measures import NS_PER_S
from picluster.core.model.messages import DataReports
from picluster.core.model.services import Service, ServiceReport, ServiceState

OWN_KEPT_NS = 45 * NS_PER_S
PEER_KEPT_NS = 15 * NS_PER_S
REPAIR_NS = 15 * NS_PER_S
"""The node gets so long to fix its own rules, before a service that nobody reaches counts as unhealthy."""
CONTAINERS = ""
"""Stands for the way to any container that has a network of its own."""


class Reachability:
    def __init__(self, node: str) -> None:
        self._node = node
        self._own = ProbeResults()
        self._own_until_ns = 0
        self._verdicts: dict[str, tuple[int, set[str], set[str]]] = {}
        """Until when each peer is believed, and the ways to this node that it finds blocked or undecided."""
        self._blocked_ns: dict[str, int] = {}
        """Since when each way is blocked."""

    def receive_own(self, now_ns: int, report: ProbeResults) -> bool:
        """Store the companion's report, and return whether peers should be told at once."""
        is_news = report != self._own
        self._own = report
        self._own_until_ns = now_ns + OWN_KEPT_NS
        return is_news

    def add_to_reports(self, now_ns: int, reports: DataReports) -> DataReports:
        if now_ns >= self._own_until_ns:
            return reports
        return replace(reports, witnessed=self._own.nodes, unreached=self._own.unreached, undecided=self._own.undecided)

    def receive_peer(self, now_ns: int, sender: str, reports: DataReports) -> bool:
        """Store what a peer says of this node, and return whether that changes which ways are blocked."""
        self._verdicts.pop(sender, None)
        if self._node in reports.witnessed:
            unreached = self._select_own_ways(reports.unreached)
            self._verdicts[sender] = now_ns + PEER_KEPT_NS, unreached, self._select_own_ways(reports.undecided)
        return self._update_blocked_ways(now_ns)

    def _select_own_ways(self, entries: Iterable[str]) -> set[str]:
        return {way for node, _, way in (entry.partition("/") for entry in entries) if node == self._node}

    def _update_blocked_ways(self, now_ns: int) -> bool:
        verdicts = [
            (unreached, undecided) for until_ns, unreached, undecided in self._verdicts.values() if now_ns < until_ns
        ]
        blamed = {way for unreached, _ in verdicts for way in unreached}
        blocked = blamed.intersection(*(unreached | undecided for unreached, undecided in verdicts))
        is_changed = blocked != self._blocked_ns.keys()
        self._blocked_ns = {way: self._blocked_ns.get(way, now_ns) for way in blocked}
        return is_changed

    def judge_report(self, now_ns: int, service: Service, report: ServiceReport) -> ServiceReport:
        """Return the report of a service that clients do not reach here, or may not, with that reason. One that runs
        becomes unhealthy. For one that is stopped this is only a doubt, since its own ports were not probed."""
        if not self._blocked_ns:
            return report
        self._update_blocked_ways(now_ns)
        is_running = report.state is ServiceState.RUNNING
        is_bridged = service.container is not None and service.container.network.is_default_bridge
        way = CONTAINERS if is_bridged and not (is_running and service.select_running_ports(report.ports)) else service.name
        if way not in self._blocked_ns or report.find_reason(Code.PAUSED, Code.WORK_DONE, Code.STOPPED_BY_HAND):
            return report
        reason = make_reason(Code.UNREACHABLE, "its port" if way else "containers")
        if is_running:
            is_lasting = now_ns >= self._blocked_ns[way] + REPAIR_NS
            return report.with_state(ServiceState.UNHEALTHY if is_lasting else report.state, reason, *report.reasons)
        return report.with_state(report.state, reason, *report.reasons) if report.state is ServiceState.STOPPED else report
