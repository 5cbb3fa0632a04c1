"""Decides which sites are down, from what the reverse proxy at the sites' address finds behind them.

A site that leads to a machine outside the cluster is never down by itself, since a printer or a NAS may be off on purpose.
"""

from __future__ import annotations

from collections.abc import Mapping

from picluster.core.conditions.reasons import Code
from picluster.core.conditions.sites import EVERY_SITE, list_reported_sites
from picluster.core.model.services import RunMode
from picluster.core.model.snapshot import CHANGING_STATES, ClusterSnapshot, ServiceNodeView, ServiceView
from picluster.sites.settings import REVERSE_PROXY, Sites

DOWN_S = 15.0
"""How long a site may be without a backend while no start, stop or move explains that."""
SLOW_START_S = 600
"""How long a program that has not opened its port yet counts as starting, as while it migrates its data after an update."""


class SiteOutages:
    """A site that is down stays so until it answers, whatever restarts meanwhile and wherever the address moves."""

    def __init__(self, node: str, sites: Sites) -> None:
        self._node = node
        self._address = sites.address
        self._services = {site.url: site.service for site in sites.sites if site.service} | {EVERY_SITE: REVERSE_PROXY}
        self._silent_since_s: dict[str, float] = {}
        self.down: set[str] = set()
        """The URLs of the sites that are down, and `EVERY_SITE` if the reverse proxy itself is."""

    @property
    def is_steady(self) -> bool:
        return not (self.down or self._silent_since_s)

    def follow_holder(self, snapshot: ClusterSnapshot) -> bool:
        """Adopt what the holder of the sites' address reports, and return whether this node is the holder."""
        floating = snapshot.find_address(self._address)
        holder = floating.holder if floating else None
        reported = list_reported_sites(snapshot.services, holder) & self._services.keys()
        if holder == self._node:
            self.down |= reported
            return True
        self._silent_since_s.clear()
        if holder is not None:
            self.down = reported
        return False

    def observe(self, now_s: float, snapshot: ClusterSnapshot, answers: Mapping[str, bool]) -> None:
        """`answers` says for each URL whether its site has a backend. A site of which that is unknown is left out."""
        views = {view.name: view for view in snapshot.services}
        for url, name in self._services.items():
            view = views.get(name)
            if view is None or answers.get(url) or _is_stopped_by_owner(view):
                self.down.discard(url)
                self._silent_since_s.pop(url, None)
            elif url not in answers or self._is_under_way(view, snapshot):
                self._silent_since_s.pop(url, None)
            elif now_s >= self._silent_since_s.setdefault(url, now_s) + DOWN_S:
                self.down.add(url)

    def _is_under_way(self, view: ServiceView, snapshot: ClusterSnapshot) -> bool:
        floating = snapshot.find_address(view.address)
        if view.run is RunMode.ONCE and floating is not None and floating.holder is None:
            return True
        reports = (report for report in view.nodes if view.name != REVERSE_PROXY or report.node == self._node)
        return any(map(_is_starting_or_stopping, reports))


def _is_starting_or_stopping(report: ServiceNodeView) -> bool:
    if report.find_reason(Code.PORT_SILENT):
        return report.for_s < SLOW_START_S
    return report.state in CHANGING_STATES and not report.find_reason(Code.ACCESS_RULES_UNCONFIRMED)


def _is_stopped_by_owner(view: ServiceView) -> bool:
    return view.stopped or any(report.find_reason(Code.MAINTAINED) for report in view.nodes)
