"""Before a move: where apps should run, and what their old proxy may have guarded."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from picluster.core.model.inventory import Inventory
from picluster.inventory.survival import program_of
from picluster.services.compose.proxy_labels import HIDDEN_LOGINS, Route
from picluster.services.moves.projects import OldProject
from picluster.services.recipes.question import members

USUAL_MB = 200
"""For an app whose memory is unknown, as on a Pi whose kernel does not count it."""
ON_ALL_ROUTES = re.compile(r"entrypoints[._]\w+[._]http[._]middlewares", re.IGNORECASE)


def spread(inventory: Inventory, memory_mb: Mapping[str, int]) -> list[str]:
    """For one more app: the node whose apps use the least memory, and the other one whose card has the least reserved."""
    volumes = {volume for service in inventory.services for volume in service.volumes}
    firsts = {service.title: volume.nodes[0] for service in inventory.services for volume in service.volumes}

    def reserved_mb(node: str) -> int:
        return sum(volume.size_mb for volume in volumes if node in volume.nodes and not volume.disk_on(node))

    def used_mb(node: str) -> int:
        return sum(memory_mb.get(name) or USUAL_MB for name, first in firsts.items() if first == node)

    first = min(members(inventory), key=lambda node: (used_mb(node), reserved_mb(node)))
    return [first, *sorted({*members(inventory)} - {first}, key=lambda node: (reserved_mb(node), node))[:1]]


def with_guards(routes: Iterable[Route], projects: Sequence[OldProject], traefik_files: str) -> tuple[Route, ...]:
    """The routes, by what their proxies have besides labels."""
    containers = [container for project in projects for container in project.containers]
    settings = "\n".join(one.settings for one in containers if program_of(one.image) == "traefik")
    nginx = [one for one in containers if program_of(one.image) == "nginx-proxy"]
    has_logins = not nginx or any(re.search(r"htpasswd|vhost\.d|/nginx$", at.target) for one in nginx for at in one.mounts)

    def guard(route: Route) -> str:
        if route.guard == HIDDEN_LOGINS and not has_logins:
            return ""
        is_general = route.proxy == "Traefik" and (ON_ALL_ROUTES.search(settings) or "middlewares" in traefik_files)
        return route.guard or "Traefik has middlewares on an entry point, which may be a login" * bool(is_general)

    return tuple(replace(route, guard=guard(route)) for route in routes)
