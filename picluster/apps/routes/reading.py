"""Reads all routes of the proxies before some containers."""

from __future__ import annotations

import re
from collections.abc import Sequence

from picluster.apps.compose.proxy_labels import read_caddy_routes, read_nginx_routes
from picluster.apps.routes.route import LabelledContainer, Route, merge_routes
from picluster.apps.routes.traefik_routing import read_traefik_routes
from picluster.apps.routes.traefik_settings import Traefik
from picluster.inventory.value_reader import DOMAIN

LOCAL_NAME = re.compile(r"(?:.+\.)?localhost(?:\.localdomain)?")
"""Each device takes such a name for itself (RFC 6761, section 6.3)."""
NOT_FOR_OTHERS = "that name works only on the proxy's own machine"


def read_routes(
    containers: Sequence[LabelledContainer],
    traefiks: Sequence[Traefik] = (),
    *,
    machine_address: str = "",
    caddy_objection: str = "",
    nginx_objection: str = "nginx-proxy may require a login for it in its own files",
) -> list[Route]:
    """Return one route for each host name and path that Traefik, Caddy or nginx-proxy serves for these containers.

    With the default arguments only labels are known, which is not enough to open a site.
    `picluster.apps.moves.old_routes.read_guarded_routes` finds the other arguments. `machine_address` is the Docker host's
    address. `caddy_objection` and `nginx_objection` are reasons why no route of that proxy can become a site; unless empty,
    they close all of its routes. So by default those of nginx-proxy are closed.
    """
    routes = read_traefik_routes(containers, traefiks or [Traefik()], machine_address)
    for container in containers:
        routes += [route.close(caddy_objection) for route in read_caddy_routes(container)]
        routes += [route.close(nginx_objection) for route in read_nginx_routes(container)]
    routes_by_key: dict[str, list[Route]] = {}
    for route in routes:
        routes_by_key.setdefault(route.key, []).append(
            route if DOMAIN.fullmatch(route.name) else route.close("it is not a valid host name")
        )
    merged = map(merge_routes, routes_by_key.values())
    return [route.close(NOT_FOR_OTHERS if LOCAL_NAME.fullmatch(route.name) else "") for route in merged]
