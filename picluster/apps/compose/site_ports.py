"""The ports of a Compose file's containers to which sites can lead."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence

from picluster.apps.compose.draft import ServiceDraft, Stack
from picluster.apps.compose.ports import SSH
from picluster.apps.compose.section import Section
from picluster.apps.routes.route import ContainerTarget, LabelledContainer
from picluster.core.model.containers import (
    Port,
)


def exposed_ports(section: Section, draft: ServiceDraft) -> tuple[int, ...]:
    """Those for TCP that the file names, in the container."""
    exposed = (match[1] for text in section.texts("expose") if (match := re.fullmatch(r"(\d{1,5})(?:/tcp)?", text)))
    return tuple(sorted({*map(int, exposed), *(port for port, protocol in draft.published if protocol == "tcp")}))


def read_labelled_containers(
    sections: Mapping[str, Section], services: Mapping[str, ServiceDraft], stack: Stack
) -> tuple[LabelledContainer, ...]:
    """Return the containers as a proxy sees them. Sections and services are by their names in the file."""
    containers = []
    for name, section in sections.items():
        labels = {key: value or "" for key, value in section.pairs("labels").items()}
        variables = services[name].environment
        containers.append(LabelledContainer("", name, name, labels, variables, network_owner=stack.joined.get(name, "")))
    if not stack.target.is_app:
        _publish_routes(containers, services, stack)
    return tuple(containers)


def door_ports(draft: ServiceDraft, wanted: Sequence[int]) -> Iterator[int]:
    """Those of these that it has under neither number."""
    numbers = {number for port in draft.ports if port.protocol == "tcp" for number in (port.number, port.inside)}
    if not draft.host_network and not draft.network.owner and not draft.oneshot:
        yield from (port for port in dict.fromkeys(wanted) if port not in numbers)


def _publish_routes(containers: Sequence[LabelledContainer], services: Mapping[str, ServiceDraft], stack: Stack) -> None:
    """An import opens the ports that the names need, unless that would lead past a guard."""
    from picluster.apps.routes.reading import read_routes  # noqa: PLC0415  loading an inventory does not need it

    routes = read_routes(containers)
    restricted_names = {
        route.name
        for route in routes
        if route.path or route.access.objection or route.access.login or route.access.allow is not None
    }
    for route in routes:
        place: tuple[str, ...] = ("services",)
        if isinstance(target := route.target, ContainerTarget):
            part = target.container.network_owner or target.container.part
            draft = services[part]
            place = ("services", part, "labels")
            if target.port and route.name not in restricted_names and (number := _published(target.port, draft, services)):
                fix = f'The front door does that, with [sites."{route.name}"], service = "{draft.name}" and port = {number}'
                stack.notes.change(place, f"{route.proxy} does not forward {route.name} to it", fix)
                continue
        fix = f"Write a site for {route.key}, or use picluster services add, which keeps logins and paths"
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
