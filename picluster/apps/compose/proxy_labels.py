"""The names by which a proxy that reads Docker's labels has reached a container. They can become sites of the front door.

doc.traefik.io/traefik/reference/routing-configuration/other-providers/docker, and the READMEs of
lucaslorentz/caddy-docker-proxy and nginx-proxy/nginx-proxy. A site is open to everybody at home, so whatever is not known to
be harmless counts as a login.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from picluster.inventory.value_reader import DOMAIN

Labels = Mapping[str, str]
HOSTS = re.compile(r"Host\(([^()]*)\)")
WHOLE_SITE = re.compile(r"&&\s*PathPrefix\(\s*[`\"]/[`\"]\s*\)")
HARMLESS_KINDS = ("redirectscheme", "redirectregex", "compress", "headers", "buffering", "retry")
REDIRECTS = re.compile(r"(?:redirect[-_]?(?:to[-_]?)?(?:https|ssl|scheme)|(?:https|ssl)[-_]?(?:redirect|only)|to[-_]?https)")
"""The usual names of a middleware that another file defines."""
OF_CADDY = re.compile(r"(?:\d+_)?(?:reverse_proxy|tls|encode|log|header|redir|request_body)(?:_\d+)?(?:\..*)?")
UPSTREAMS = re.compile(r"\{\{\s*upstreams(?:\s+(https?))?(?:\s+(\d{1,5}))?\s*\}\}")
HIDDEN_LOGINS = "nginx-proxy may have a login for it in its own files"


@dataclass(frozen=True, slots=True)
class Route:
    name: str
    part: str
    """Its service in the Compose file."""
    port: int = 0
    """In the container; 0 if the labels leave it to the image."""
    https: bool = False
    guard: str = ""
    """Why it must not become an open site."""
    proxy: str = "Traefik"


def routes_of(labels: Mapping[str, Labels], variables: Mapping[str, Labels]) -> list[Route]:
    """Both are by service. A name has one route, which is guarded if any of its ways is."""
    defined = read_middlewares(labels.values())
    routes: dict[str, Route] = {}
    for part, own in labels.items():
        lower = {key.lower(): value for key, value in own.items()}
        for route in (*_of_traefik(part, lower, defined), *_of_caddy(part, lower), *_of_nginx(part, variables[part])):
            first = routes.setdefault(route.name, route)
            is_split = (first.part, first.port) != (route.part, route.port)
            guard = first.guard or route.guard or "it leads to several places" * is_split
            routes[route.name] = replace(first, guard=guard)
    return [route for route in routes.values() if DOMAIN.fullmatch(route.name)]


def read_middlewares(sources: Iterable[Labels]) -> dict[str, dict[str, str]]:
    """Return the kinds of each middleware of Traefik that these labels define, by its name."""
    defined: dict[str, dict[str, str]] = {}
    for key, value in (pair for labels in sources for pair in labels.items()):
        if match := re.fullmatch(r"traefik\.http\.middlewares\.([^.]+)\.([^.]+).*", key.lower()):
            kinds = defined.setdefault(match[1], {})
            kinds[match[2]] = value
    return defined


def _port(text: str) -> int:
    return int(text) if re.fullmatch(r"\d{1,5}", text.strip(), re.ASCII) and int(text) < 65_536 else 0


def _of_traefik(part: str, labels: Labels, defined: Mapping[str, Labels]) -> Iterator[Route]:
    if labels.get("traefik.enable", "").lower() == "false":
        return
    services = {key.split(".")[3] for key in labels if key.startswith("traefik.http.services.")}
    routes, general = [], ""
    for router in dict.fromkeys(key.split(".")[3] for key in labels if key.startswith("traefik.http.routers.")):
        rule, named, middlewares, tls = (
            labels.get(f"traefik.http.routers.{router}.{key}", "")
            for key in ("rule", "service", "middlewares", "tls.options")
        )
        named = named.lower().removesuffix("@docker")
        service = named or (min(services) if len(services) == 1 else "")
        server = f"traefik.http.services.{service}.loadbalancer.server"
        middlewares += "," + labels.get(f"traefik.http.services.{service}.middlewares", "")
        unknown = [name for name in re.findall(r"[^,\s]+", middlewares) if not is_harmless(name, defined)]
        guards = (
            f"the middleware {unknown[0]} may be a login or a list of allowed addresses" if unknown else "",
            f"the TLS options {tls} may ask for a certificate" if re.search("mtls|client|auth", tls, re.IGNORECASE) else "",
            "its rule has more than names" if HOSTS.sub("", WHOLE_SITE.sub("", rule)).strip("|() \n") else "",
        )
        general = general or ("" if HOSTS.search(rule) else guards[0])  # a rule for all names
        for host in re.findall(r"[`\"']([^`\"']+)[`\"']", " ".join(HOSTS.findall(rule))) if "@" not in named else ():
            is_https = labels.get(f"{server}.scheme", "").lower() == "https"
            port = _port(labels.get(f"{server}.port", ""))
            routes.append(Route(host.lower(), part, port, is_https, next(filter(None, guards), "")))
    yield from (replace(route, guard=route.guard or general) for route in routes)


def is_harmless(middleware: str, defined: Mapping[str, Labels], depth: int = 0) -> bool:
    name = middleware.lower().removesuffix("@docker")
    if (kinds := defined.get(name)) is None:
        return bool(REDIRECTS.fullmatch(name.partition("@")[0]))
    chained = re.findall(r"[^,\s]+", kinds.get("chain", ""))
    is_plain = all(kind in (*HARMLESS_KINDS, "chain") for kind in kinds)
    return is_plain and depth < 9 and all(is_harmless(inner, defined, depth + 1) for inner in chained[:9])


def _of_caddy(part: str, labels: Labels) -> Iterator[Route]:
    for block in (key for key in labels if re.fullmatch(r"caddy(?:_\d+)?", key)):
        directives = {key.removeprefix(f"{block}."): value for key, value in labels.items() if key.startswith(f"{block}.")}
        unknown = [name for name in directives if not OF_CADDY.fullmatch(name) or "auth" in name]
        upstream = UPSTREAMS.fullmatch(directives.get("reverse_proxy", "").strip())
        guard = f"its directive {unknown[0]} may be a login" if unknown else "" if upstream else "it has rules for paths"
        is_https = bool(upstream and upstream[1] == "https")
        port = _port(upstream[2] or ("443" if is_https else "80")) if upstream else 0
        for host in re.findall(r"[^,\s]+", labels[block].lower()):
            yield Route(re.sub(r"^https?://|:\d+$", "", host), part, port, is_https, guard, "Caddy")


def _of_nginx(part: str, variables: Labels) -> Iterator[Route]:
    protocol = variables.get("VIRTUAL_PROTO", "http")
    guards = (
        "it is for internal addresses only" if variables.get("NETWORK_ACCESS") == "internal" else "",
        "it has a rule for a path" if variables.get("VIRTUAL_PATH", "/") != "/" else "",
        "" if protocol in ("http", "https") else f"it speaks {protocol}",
    )
    for host in re.findall(r"[^,\s]+", variables.get("VIRTUAL_HOST", "").lower()):
        port, guard = _port(variables.get("VIRTUAL_PORT", "")), next(filter(None, guards), HIDDEN_LOGINS)
        yield Route(host, part, port, protocol == "https", guard, "nginx-proxy")
