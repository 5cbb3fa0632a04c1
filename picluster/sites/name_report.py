"""What `picluster up` says about the names in `.local` of the services that it changes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.core.local_names import LocalNames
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


def describe_lost_links(installed: Inventory, asked: Inventory) -> Iterator[str]:
    """Yield a notice for each link in `.local` that a new site or a new login ends.

    No certificate covers such a name, and a redirect would lead to one that may be in nobody's DNS.
    """
    sites = asked.setting(Sites)
    if sites is None or (names := asked.setting(LocalNames)) is None:
        return
    apps = {service.name: service.app_name for service in asked.services}
    for old in (installed.setting(LocalNames) or LocalNames()).names:
        own = (one for one in sites.sites if one.name == old.site or (old.app and apps.get(one.service or "") == old.app))
        site = min((one for one in own if one.listen is None), key=lambda one: len(one.path), default=None)
        new = next((local for local in names.names if local.name == old.name), None)
        keeps_link = new and (old.site or new.app or (new.address == old.address and not (site and site.is_guarded)))
        if site is None or old.has_dns or keeps_link:
            continue
        link = localize_url(names.names, site.url)
        text = f"{old.scheme}://{old.name}{f':{old.port}' if old.port else ''}/ will no longer open {old.subject}"
        if site.allow != ():
            text += f". Its new link is {link}"
        if site.https_only and not (sites.names_known or site.allow == ()):
            text += f", which needs {site.name} in your DNS"
        if site.is_https_implied:
            text += ". To keep a name in .local, and send passwords unencrypted, set https_only = false in the site"
        yield text


def list_name_warnings(snapshot: ClusterSnapshot | None, changed: Sequence[Service]) -> list[str]:
    """Other names are left to `picluster doctor`, so that no run repeats them."""
    apps = {service.app_name for service in changed}
    has_proxy = any(service.answers_at for service in changed)
    return [
        describe_taken_name(local) + (f". Add {local.site} → {local.address} to your DNS" if local.site else "")
        for local in (snapshot.local_names if snapshot else ())
        if local.taken_by and not local.has_dns and (local.app in apps or (has_proxy and not local.app))
    ]
