"""What `picluster up` says about the names in `.local` of the services that it has changed."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.links import describe_taken_name, localize_url
from picluster.sites.settings import Sites


def describe_site_links(inventory: Inventory, snapshot: ClusterSnapshot | None, changed: Sequence[Service]) -> str:
    """Return the lines with the links that need no DNS record, if the reverse proxy has changed."""
    sites = inventory.setting(Sites)
    if sites is None or not any(service.answers_at for service in changed):
        return ""
    lines = [f"{site.key} is at {site.url}" for site in filter(None, [sites.bare_site])]
    links: dict[str, str] = {}
    for site in sorted(sites.sites, key=lambda site: len(site.path)):
        link = localize_url(snapshot.local_names if snapshot else (), site.url)
        if link != site.url and site.allow != ():
            links.setdefault(site.name, link)
    if links:
        lines.append(
            f"{'the sites are' if len(links) > 1 else f'{next(iter(links))} is'} at {join_with_and([*links.values()])}"
        )
    return "\n".join(lines)


def list_name_warnings(snapshot: ClusterSnapshot | None, changed: Sequence[Service]) -> list[str]:
    """Other names are left to `picluster doctor`, so that no run repeats them."""
    apps = {service.app_name for service in changed}
    has_proxy = any(service.answers_at for service in changed)
    return [
        describe_taken_name(local) + (f". Add {local.site} → {local.address} to your DNS" if local.site else "")
        for local in (snapshot.local_names if snapshot else ())
        if local.taken_by and not local.has_dns and (local.app in apps or (has_proxy and not local.app))
    ]
