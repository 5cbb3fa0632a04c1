"""Asks the HAProxy of this node which sites have a backend, by its overview page, which needs no access to its socket."""

from __future__ import annotations

import http.client
import socket
from contextlib import closing

from picluster.core.conditions.sites import EVERY_SITE
from picluster.core.model.inventory import Inventory
from picluster.sites.backends import list_site_servers
from picluster.sites.haproxy import HTTP
from picluster.sites.overview import read_site_states
from picluster.sites.relay import find_required_source, list_relayed_sites
from picluster.sites.settings import Sites

TIMEOUT_S = 3.0


def probe_backends(inventory: Inventory, sites: Sites, port: int = HTTP) -> dict[str, bool]:
    """Return by URL whether each site has a backend, and under `EVERY_SITE` whether HAProxy answers at all.

    HAProxy does not check a port that admits only the sites' address, so such a port is tried from here.
    """
    floating = inventory.configuration.find_address(sites.address)
    assert floating is not None
    try:
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
            connection.request("GET", "/", headers={"Host": "localhost"})
            page = connection.getresponse().read().decode(errors="replace")
    except (OSError, http.client.HTTPException):
        return {EVERY_SITE: False}
    answers = read_site_states(page, sites, floating.address)
    for site in list_relayed_sites(inventory, sites):
        for server in list_site_servers(inventory, site) if site.url in answers else ():
            answers[site.url] = _accepts_connection(server.host, site.port, find_required_source(inventory, site))
    return answers | {EVERY_SITE: True}


def _accepts_connection(host: str, port: int, source: str) -> bool:
    try:
        socket.create_connection((host, port), TIMEOUT_S, (source, 0)).close()
    except OSError:
        return False
    return True
