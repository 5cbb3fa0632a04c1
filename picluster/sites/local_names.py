"""Chooses the names in `.local` of the sites, the status page and the apps.

They follow from the inventory, and are no part of any app's settings, so they restart nothing.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from urllib.parse import urlsplit

from picluster.agent.observation.service_urls import build_service_url
from picluster.core.home_network import is_private_name
from picluster.core.local_names import DOMAIN, LocalName, LocalNames
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.monitoring.web.page_access import is_served_at
from picluster.monitoring.web.settings import Http
from picluster.sites.settings import HTTP_PORTS, Sites

HTTP, HTTPS = HTTP_PORTS
OTHER_PROTOCOLS = frozenset({21, 22, 25, 53, 111, 139, 445, 1883, 2049, 3306, 5432, 6379, 8883, 27017})
"""Well-known TCP ports at which a browser finds no page."""


def choose_local_names(inventory: Inventory, sites: Sites | None) -> LocalNames:
    """Return the names. Of two that are equal, a node's goes first, then a site's, and then that of the status page.

    So a new app never changes the reverse proxy's names.
    """
    chosen: dict[str, LocalName] = {}
    for local in (*_name_sites(inventory, sites), *_name_status_page(inventory, sites), *_name_apps(inventory, sites)):
        if local.name.removesuffix(DOMAIN) not in inventory.node_names:
            chosen.setdefault(local.name, local)
    return LocalNames(tuple(chosen.values()))


def _name_sites(inventory: Inventory, sites: Sites | None) -> Iterator[LocalName]:
    """A site that needs HTTPS gets none: no public authority certifies `.local`, and the cluster's own may not."""
    floating = inventory.configuration.find_address(sites.address) if sites else None
    if sites is None or floating is None:
        return
    is_known = sites.names_known or any(other.leads_to_sites for other in inventory.configuration.addresses)
    for host in sites.names:
        open_sections = [site for site in sites.sites if site.name == host and site.allow != ()]
        if open_sections and not min(open_sections, key=lambda site: len(site.path)).https_only:
            name = host.partition(".")[0] + DOMAIN
            yield LocalName(name, str(floating.address), site=host, has_dns=is_known or not is_private_name(host))


def _name_status_page(inventory: Inventory, sites: Sites | None) -> Iterator[LocalName]:
    """It has the cluster's name, at the address that is least likely to be vacant."""
    http = inventory.setting(Http)
    if http is None:
        return
    preferred = sites.address if sites else "web"
    addresses = sorted(inventory.configuration.addresses, key=lambda floating: (floating.name != preferred, floating.once))
    for floating in addresses:
        port = find_page_port(inventory, floating.name)
        if port and not (floating.was or floating.leads_to_sites):
            yield LocalName(inventory.cluster + DOMAIN, str(floating.address), port=port)
            return


def find_page_port(inventory: Inventory, address: str) -> int:
    """Return the port at which every holder of this floating address serves the status page, or 0 if there is none."""
    http = inventory.setting(Http)
    floating = inventory.configuration.find_address(address)
    if http is None or floating is None or not is_served_at(str(floating.address), http.networks):
        return 0
    ports = {http.port or node.port for node in inventory.nodes if node.name in floating.candidate_names}
    return ports.pop() if len(ports) == 1 else 0


def _name_apps(inventory: Inventory, sites: Sites | None) -> Iterator[LocalName]:
    """An app that has a web site is opened through that, with its access rules."""
    behind_sites = {site.service for site in (sites.sites if sites else ()) if site.listen is None}
    parts_by_app: dict[str, list[Service]] = {}
    for service in inventory.services:
        parts_by_app.setdefault(service.app_name, []).append(service)
    for app, parts in parts_by_app.items():
        floating = inventory.configuration.find_address(parts[0].address or "")
        if floating is None or any(part.name in behind_sites for part in parts):
            continue
        scheme, port = _find_page(parts, str(floating.address))
        if port or any(part.is_used_by_clients or part.tcp_ports for part in parts):
            yield LocalName(app + DOMAIN, str(floating.address), app, scheme=scheme, port=port)


def _find_page(parts: Sequence[Service], address: str) -> tuple[str, int]:
    """Return the scheme and port of the app's link. Without a link, a browser is best sent to its first port."""
    for part in parts:
        if (url := urlsplit(build_service_url(part, "host"))).scheme:
            return url.scheme, url.port or (HTTPS if url.scheme == "https" else HTTP)
    ports = (port for part in parts for port in part.ports if port.protocol == "tcp" and port.at in ("", address))
    return "http", next((port.number for port in ports if port.inside not in OTHER_PROTOCOLS), 0)
