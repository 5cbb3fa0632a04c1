"""The ports of a Compose file's containers to which sites can lead."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from picluster.apps.compose.draft import ServiceDraft, Stack
from picluster.apps.compose.ports import SSH
from picluster.apps.compose.proxy_labels import Route, routes_of
from picluster.apps.compose.section import Section
from picluster.core.model.containers import (
    Port,
)


def exposed_ports(section: Section, draft: ServiceDraft) -> tuple[int, ...]:
    """Those for TCP that the file names, in the container."""
    exposed = (match[1] for text in section.texts("expose") if (match := re.fullmatch(r"(\d{1,5})(?:/tcp)?", text)))
    return tuple(sorted({*map(int, exposed), *(port for port, protocol in draft.published if protocol == "tcp")}))


def read_routes(sections: Mapping[str, Section], services: Mapping[str, ServiceDraft], stack: Stack) -> list[Route]:
    """Both are by the names in the file. A container in the network of another one is reached at that."""
    labels = {name: {key: value or "" for key, value in one.pairs("labels").items()} for name, one in sections.items()}
    routes = routes_of(labels, {name: draft.environment for name, draft in services.items()})
    routes = [replace(route, part=stack.joined.get(route.part, route.part)) for route in routes]
    if not stack.target.is_app:
        _publish(routes, services, stack)
    return routes


def door_ports(draft: ServiceDraft, wanted: Sequence[int]) -> Iterator[int]:
    """Those of these that it has under neither number."""
    numbers = {number for port in draft.ports if port.protocol == "tcp" for number in (port.number, port.inside)}
    if not draft.host_network and not draft.network.owner and not draft.oneshot:
        yield from (port for port in dict.fromkeys(wanted) if port not in numbers)


def _publish(routes: Sequence[Route], services: Mapping[str, ServiceDraft], stack: Stack) -> None:
    """An import opens the ports that the names need."""
    for route in routes:
        draft, place = services[route.part], ("services", route.part, "labels")
        if route.port and not route.guard and (number := _published(route.port, draft, services)):
            fix = f'The front door does that, with [sites."{route.name}"], service = "{draft.name}" and port = {number}'
            stack.notes.change(place, f"{route.proxy} does not forward {route.name} to it", fix)
        else:
            fix = "Publish its port, and add a site for it. Sites have no middlewares, and no rules for paths"
            stack.notes.leave(place, f"no proxy reads its labels for {route.proxy}", fix)


def _published(inside: int, draft: ServiceDraft, services: Mapping[str, ServiceDraft]) -> int:
    """The port of the node; 0 if there can be none."""
    if draft.host_network:
        return inside
    number = draft.published.get((inside, "tcp"))
    if number is not None:
        return number if any((port.number, port.protocol) == (number, "tcp") for port in draft.ports) else 0
    taken = {SSH, *(port for other in services.values() for port in other.published.values())}
    if inside in taken or draft.network.owner or draft.oneshot:
        return 0
    draft.published[inside, "tcp"] = inside
    draft.ports.append(Port(inside, inside))
    return inside
