"""Before a move: where apps should run, and what their old proxy may have guarded."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from picluster.apps.compose.proxy_labels import HIDDEN_LOGINS, Route, routes_of
from picluster.apps.moves.projects import OldContainer, OldProject
from picluster.apps.moves.traefik import TraefikSettings, find_traefik_guard
from picluster.apps.recipes.question import members
from picluster.core.model.inventory import Inventory
from picluster.inventory.survival import program_of

USUAL_MB = 200
"""For an app whose memory is unknown, as on a Pi whose kernel does not count it."""
HARMLESS_FOR_NGINX = re.compile(
    r".*/docker\.sock|/etc/(?:nginx/(?:certs|dhparam)|localtime|timezone)|/usr/share/nginx/html|/var/log/nginx"
)
"""The mounts of nginx-proxy that have neither settings nor passwords."""


def spread(inventory: Inventory, memory_mb: Mapping[str, int]) -> list[str]:
    """For one more app: the node whose apps use the least memory, and the other one whose card has the least reserved."""
    volumes = {volume for service in inventory.services for volume in service.volumes}
    firsts = {service.title: volume.nodes[0] for service in inventory.services for volume in service.volumes}

    def reserved_mb(node: str) -> int:
        return sum(volume.reserved_mb for volume in volumes if node in volume.nodes and not volume.disk_on(node))

    def used_mb(node: str) -> int:
        return sum(memory_mb.get(name) or USUAL_MB for name, first in firsts.items() if first == node)

    first = min(members(inventory), key=lambda node: (used_mb(node), reserved_mb(node)))
    return [first, *sorted({*members(inventory)} - {first}, key=lambda node: (reserved_mb(node), node))[:1]]


def with_guards(
    routes: Iterable[Route], projects: Sequence[OldProject], traefiks: Sequence[TraefikSettings]
) -> tuple[Route, ...]:
    """Add to each route what its proxy may guard it with, besides the labels in its Compose file.

    A route stays open only if its proxy was found, and the settings of that proxy were read.
    """
    containers = [container for project in projects for container in project.containers]

    def find_guard(route: Route) -> str:
        if route.guard not in ("", HIDDEN_LOGINS):
            return route.guard
        if route.proxy == "Traefik":
            return find_traefik_guard(route.name, traefiks, containers)
        if route.proxy == "Caddy":
            return _find_caddy_guard(route.name, containers)
        return _find_nginx_guard(containers)

    return tuple(replace(route, guard=find_guard(route)) for route in routes)


def _find_caddy_guard(name: str, containers: Sequence[OldContainer]) -> str:
    """caddy-docker-proxy joins the labels of all containers with its own Caddyfile."""
    proxies = [container for container in containers if "docker-proxy" in container.settings.splitlines()]
    if not proxies:
        return "Docker has no container of caddy-docker-proxy, whose settings may have a login"
    if any(re.search("caddyfile[-_]path", proxy.settings, re.IGNORECASE) for proxy in proxies):
        return "Caddy may have a login for it in its Caddyfile"
    routes = (route for container in containers for route in routes_of({"": container.labels}, {"": {}}))
    return next((route.guard for route in routes if route.name == name and route.guard), "")


def _find_nginx_guard(containers: Sequence[OldContainer]) -> str:
    proxies = [container for container in containers if program_of(container.image) == "nginx-proxy"]
    is_plain = all(HARMLESS_FOR_NGINX.fullmatch(mount.target) for proxy in proxies for mount in proxy.mounts)
    return "" if proxies and is_plain else HIDDEN_LOGINS
