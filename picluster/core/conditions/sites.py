"""How the node that holds the sites' address reports the sites that are down: as reasons of its reverse proxy."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.frozen import replace
from picluster.core.model.snapshot import FloatingView, ServiceView

EVERY_SITE = "every site"
"""Stands in place of a URL if the reverse proxy itself does not answer."""


def make_site_reason(url: str) -> Reason:
    """Releases that do not know the code show its values, so these form a sentence."""
    return make_reason(Code.SITE_DOWN, url, "is down")


def list_reported_sites(services: Iterable[ServiceView], node: str | None) -> set[str]:
    reports = (report for view in services for report in view.nodes if report.node == node)
    return {reason.value() for report in reports for reason in report.reasons if reason.code is Code.SITE_DOWN}


def mark_down_sites(
    services: Sequence[ServiceView], proxy_name: str, floating: FloatingView | None
) -> tuple[ServiceView, ...]:
    """Return the services with their `down_sites`. Only the holder's report counts, since clients reach no other proxy."""
    reverse_proxy = [view for view in services if view.name == proxy_name]
    reported = list_reported_sites(reverse_proxy, floating.holder if floating else None)
    marked = []
    for view in services:
        urls = (EVERY_SITE,) if view.name == proxy_name else view.sites
        down_sites = () if view.stopped else tuple(url for url in urls if url in reported)
        marked.append(replace(view, down_sites=down_sites) if down_sites else view)
    return tuple(marked)
