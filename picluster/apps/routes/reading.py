"""Reads all routes of the proxies before some containers: Traefik, caddy-docker-proxy and nginx-proxy.

The references for the last two are the READMEs of lucaslorentz/caddy-docker-proxy and nginx-proxy/nginx-proxy. Whatever is
not known to be harmless counts as a login.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from picluster.apps.routes.route import (
    CADDY,
    NGINX,
    Access,
    ContainerTarget,
    LabelledContainer,
    Route,
    merge_routes,
    parse_port,
)
from picluster.apps.routes.traefik_routing import read_traefik_routes
from picluster.apps.routes.traefik_settings import Traefik
from picluster.inventory.value_reader import DOMAIN

HARMLESS_CADDY_DIRECTIVE = re.compile(r"(?:\d+_)?(?:reverse_proxy|tls|encode|log|header|request_body)(?:_\d+)?(?:\..*)?")
UPSTREAMS = re.compile(r"\{\{\s*upstreams(?:\s+(https?))?(?:\s+(\d{1,5}))?\s*\}\}")


def _read_caddy_routes(container: LabelledContainer) -> Iterator[Route]:
    """Yield a route for each host name in the container's labels for caddy-docker-proxy. It has an objection if a directive
    may be a login, or if `reverse_proxy` does not simply lead to the container."""
    labels = {key.lower(): value for key, value in container.labels.items()}
    for block in (key for key in labels if re.fullmatch(r"caddy(?:_\d+)?", key)):
        directives = {key.removeprefix(f"{block}."): value for key, value in labels.items() if key.startswith(f"{block}.")}
        unknown = [name for name in directives if not HARMLESS_CADDY_DIRECTIVE.fullmatch(name) or "auth" in name]
        upstream = UPSTREAMS.fullmatch(directives.get("reverse_proxy", "").strip())
        objection = ""
        if unknown:
            objection = f"its directive {unknown[0]} may require a login"
        elif not upstream:
            objection = "it has path rules"
        lost_effects = tuple(f"the directive {name}" for name in directives if name != "reverse_proxy")
        is_https = bool(upstream and upstream[1] == "https")
        port = parse_port(upstream[2] or ("443" if is_https else "80")) if upstream else 0
        for host in re.findall(r"[^,\s]+", labels[block].lower()):
            name = re.sub(r"^https?://|:\d+$", "", host)
            is_plain = host.startswith("http://") or host.endswith(":80") or f"http://{name}" in labels[block].lower()
            access = Access(objection=objection, lost_effects=lost_effects, is_https_only="." in name and not is_plain)
            yield Route(name, "", ContainerTarget(container, port, is_https), access, CADDY, frozenset([container.project]))


def _read_nginx_routes(container: LabelledContainer) -> Iterator[Route]:
    """Yield a route for each host name in the container's variable VIRTUAL_HOST, which nginx-proxy reads. It has an
    objection if it is internal, is for a path, or speaks neither HTTP nor HTTPS."""
    variables = container.variables
    protocol = variables.get("VIRTUAL_PROTO", "http")
    objections = (
        "it is for internal addresses only" if variables.get("NETWORK_ACCESS") == "internal" else "",
        "it has a path rule" if variables.get("VIRTUAL_PATH", "/") != "/" else "",
        "" if protocol in ("http", "https") else f"it uses {protocol}",
    )
    has_certificate = bool(variables.get("LETSENCRYPT_HOST") or variables.get("CERT_NAME"))
    is_https_only = has_certificate and variables.get("HTTPS_METHOD", "redirect") in ("redirect", "nohttp")
    access = Access(objection=next(filter(None, objections), ""), is_https_only=is_https_only)
    target = ContainerTarget(container, parse_port(variables.get("VIRTUAL_PORT", "")), protocol == "https")
    for name in re.findall(r"[^,\s]+", variables.get("VIRTUAL_HOST", "").lower()):
        yield Route(name, "", target, access, NGINX, frozenset([container.project]))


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
        routes += [route.close(caddy_objection) for route in _read_caddy_routes(container)]
        routes += [route.close(nginx_objection) for route in _read_nginx_routes(container)]
    routes_by_key: dict[str, list[Route]] = {}
    for route in routes:
        routes_by_key.setdefault(route.key, []).append(
            route if DOMAIN.fullmatch(route.name) else route.close("it is not a valid host name")
        )
    merged = map(merge_routes, routes_by_key.values())
    return [route.close(NOT_FOR_OTHERS if LOCAL_NAME.fullmatch(route.name) else "") for route in merged]
