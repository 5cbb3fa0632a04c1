"""Works out which of Traefik's routers gets the requests for each name and path.

Each entry point has one table of routers for plain HTTP and one for HTTPS, in which the highest priority wins. A site
guards both alike. So a route has the access rules of every router that may win in any table, and needs one that surely wins
in a table that everybody at home reaches.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from picluster.apps.routes.route import Access, LabelledContainer, Route, merge_routes
from picluster.apps.routes.traefik_routers import Router, RouterReader
from picluster.apps.routes.traefik_rules import ANY_HOST, Match
from picluster.apps.routes.traefik_settings import EntryPoint, Traefik, find_unknown_option, has_option
from picluster.core.frozen import frozen_dataclass

ENTRY_POINT_OPTIONS = (
    *("address", "asdefault", "transport", "forwardedheaders", "observability", "reuseport", "allowacmebypass", "udp"),
    *("http2", "http3", "http.middlewares", "http.tls", "http.redirections", "http.maxheaderbytes"),
)
PLAIN_ENTRY_POINT = re.compile(r"web|http|insecure")
"""Where Traefik's settings are unknown, only an entry point with such a name is taken to be without TLS."""
SECURE_ENTRY_POINT = re.compile(r"web-?secure|https|secure")


@frozen_dataclass
class _RoutingTable:
    """The routers that compete for the plain or the HTTPS requests of one entry point."""

    routers: tuple[Router, ...]
    has_tls: bool | None
    """Whether its requests come by HTTPS; None if that is unknown."""
    obstacle: str
    """The reason why not everybody at home gets an answer from these routers; empty if everybody does."""


def read_traefik_routes(
    containers: Sequence[LabelledContainer], traefiks: Sequence[Traefik], machine_address: str
) -> list[Route]:
    """Return a route for each host name and path that the Traefiks serve. If any Traefik has an objection, all routes are
    closed.

    A router for any host name gives a closed route, unless it only redirects to HTTPS. `machine_address` is the Docker
    host's address, if known, by which a URL is traced to the container that publishes its port.
    """
    routers: list[Router] = []
    tables: list[_RoutingTable] = []
    for traefik in traefiks:
        reader = RouterReader(traefik, containers, machine_address)
        traefik_routers = list(reader.list_routers())
        routers += traefik_routers
        tables += _build_tables(traefik, traefik_routers, reader)
    matches = [match for router in routers for match in router.matches]
    routes = []
    for name in dict.fromkeys(match.host for match in matches if ANY_HOST not in match.host):
        for path in sorted({match.path for match in matches if match.covers(name, match.path)}):
            routes.append(replace(_find_route(name, path, tables, routers), name=name, path=path))
    for router in routers:
        is_nameless = not router.matches or any(ANY_HOST in match.host for match in router.matches)
        if is_nameless and not router.is_needless and (router.has_tls or not router.route.access.redirects_to_https):
            routes.append(router.route.close("its rule matches any host name, but a site needs a specific one"))
    objection = next((traefik.objection for traefik in traefiks if traefik.objection), "")
    return [route.close(objection) for route in routes]


def _build_tables(traefik: Traefik, routers: Sequence[Router], reader: RouterReader) -> Iterator[_RoutingTable]:
    """Yield each entry point's table of routers for HTTPS, and one for plain HTTP unless it has only TLS.

    The routers get the middlewares of the entry point.
    """
    entry_point_names = sorted({name for router in routers if router.protocol == "http" for name in router.entry_points})
    entry_points = traefik.entry_points or tuple(map(EntryPoint, entry_point_names or [""]))
    defaults = [entry.name for entry in entry_points if has_option(entry.options, "asdefault")]
    defaults = defaults or [entry.name for entry in entry_points if entry.name != "traefik"]
    for entry in entry_points:
        access = reader.middlewares.read_list(entry.options.get("http.middlewares", ""), "internal")
        if unknown := find_unknown_option(entry.options, *ENTRY_POINT_OPTIONS):
            access = access.combine(
                Access(objection=f"sites do not support the option {unknown} of the entry point {entry.name}")
            )
        access = access.combine(Access(redirects_to_https=has_option(entry.options, "http.redirections")))
        entry_routers = [
            replace(router, route=replace(router.route, access=access.combine(router.route.access)))
            for router in routers
            if entry.name in (router.entry_points or defaults) and (entry.is_public or not router.route.is_internal)
        ]
        obstacle = "" if entry.is_public else f"its entry point {entry.name} is not open to the network on port 80 or 443"
        has_tls = has_option(entry.options, "http.tls")
        yield _RoutingTable(tuple(router for router in entry_routers if router.has_tls or has_tls), True, obstacle)
        if not has_tls:
            entry_routers = [router for router in entry_routers if not router.has_tls]
            if any(router.protocol == "tcp" for router in entry_routers):
                obstacle = f"a TCP router handles the connections on its entry point {entry.name}"
            is_https = None
            if traefik.is_known or PLAIN_ENTRY_POINT.fullmatch(entry.name):
                is_https = False
            elif SECURE_ENTRY_POINT.fullmatch(entry.name):
                is_https = True
            yield _RoutingTable(tuple(entry_routers), is_https, obstacle)


def _find_route(name: str, path: str, tables: Sequence[_RoutingTable], routers: Sequence[Router]) -> Route:
    """Return the route for a host name and path, with the access rules of every router that may get its requests.

    It has an objection unless a router surely gets them in a table that everybody at home reaches.
    """
    possible_routes: list[Route] = []
    obstacles = []
    is_redirected = False
    http_routes: list[tuple[Route, str]] = []
    for table in tables:
        contenders = _find_contenders(name, path, table.routers)
        if not contenders:
            continue
        if table.has_tls is False and any(router.route.access.redirects_to_https for router, _ in contenders):
            is_redirected = True
            continue
        possible_routes += [router.route for router, _ in contenders]
        if not table.has_tls:
            http_routes += [(router.route, table.obstacle) for router, _ in contenders]
        doubt = min(match.doubt for _, match in contenders)
        obstacles.append(f"its rule has {doubt}, which sites do not support" if doubt else table.obstacle)
    if not possible_routes:
        route = merge_routes([router.route for router, _ in _find_contenders(name, path, routers)])
        return route.close("it only redirects to HTTPS" if is_redirected else "none of its entry points exist in Traefik")
    route = merge_routes(possible_routes).close(obstacles[0] if all(obstacles) else "")
    reachable_http_routes = (http_route for http_route, obstacle in http_routes if not obstacle or all(obstacles))
    has_http_route = any(http_route.access.login or not route.access.login for http_route in reachable_http_routes)
    if route.access.redirects_to_https or not has_http_route:
        route = replace(route, access=route.access.combine(Access(is_https_only=True)))
    return route


def _find_contenders(name: str, path: str, routers: Sequence[Router]) -> list[tuple[Router, Match]]:
    """Return the routers that may get requests for this host name and path, with their matches, the highest priority
    first."""
    matching = [(router, match) for router in routers for match in router.matches if match.covers(name, path)]
    matching.sort(key=lambda pair: -pair[0].priority)
    certain_routers = [router for router, match in matching if not match.doubt]
    winner = next(
        (router for router in certain_routers if router.is_active), certain_routers[0] if certain_routers else None
    )
    return [(router, match) for router, match in matching if winner is None or router.priority >= winner.priority]
