"""The ports of a Compose file's containers to which sites can lead."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv4Network, IPv6Network, ip_network

from picluster.apps.compose.draft import ServiceDraft, Stack
from picluster.apps.compose.ports import SSH
from picluster.apps.compose.section import Section
from picluster.apps.routes.route import ContainerTarget, LabelledContainer
from picluster.core.model.containers import (
    Port,
)


def list_exposed_ports(section: Section, draft: ServiceDraft) -> tuple[int, ...]:
    """Return the container's TCP ports from `expose` and `ports`."""
    exposed = (match[1] for text in section.read_texts("expose") if (match := re.fullmatch(r"(\d{1,5})(?:/tcp)?", text)))
    return tuple(sorted({*map(int, exposed), *(port for port, protocol in draft.published if protocol == "tcp")}))


def read_labelled_containers(
    sections: Mapping[str, Section], services: Mapping[str, ServiceDraft], stack: Stack
) -> tuple[LabelledContainer, ...]:
    """Return the containers with the labels and variables that a proxy reads. An import also publishes their routes' ports.

    The keys of `sections` and `services` are names in the Compose file.
    """
    containers = []
    for name, section in sections.items():
        labels = {key: value or "" for key, value in section.read_pairs("labels").items()}
        variables = services[name].environment
        owner = stack.network_owners.get(name, "")
        open_ports = tuple(port for port in services[name].ports if port.number not in services[name].private_ports)
        containers.append(LabelledContainer("", name, name, labels, variables, published=open_ports, network_owner=owner))
    if not stack.target.is_app:
        _publish_route_ports(containers, services, stack)
    return tuple(containers)


def find_subnet(section: object) -> IPv4Network | IPv6Network | None:
    """Return the subnet that the section `[network]` names, if it is valid."""
    subnet = section.get("subnet") if isinstance(section, dict) else None
    with suppress(ValueError):
        return ip_network(subnet, strict=False) if isinstance(subnet, str) else None
    return None


def find_home_network(section: object, floating_address: str) -> IPv4Network | None:
    """Return the subnet that the section `[network]` names, or else the /16 of the app's address. None if it is invalid."""
    subnet = section.get("subnet") if isinstance(section, dict) else None
    with suppress(ValueError):
        return IPv4Network(
            subnet if isinstance(subnet, str) and ":" not in subnet else f"{floating_address}/16", strict=False
        )
    return None


def select_proxy_ports(draft: ServiceDraft, site_ports: Sequence[int]) -> Iterator[int]:
    """Yield the `site_ports` that have to be opened for the reverse proxy, since the container publishes them under no
    number."""
    numbers = {number for port in draft.ports if port.protocol == "tcp" for number in (port.number, port.inside)}
    if not draft.host_network and not draft.network.owner and not draft.oneshot:
        yield from (port for port in dict.fromkeys(site_ports) if port not in numbers)


def _publish_route_ports(
    containers: Sequence[LabelledContainer], services: Mapping[str, ServiceDraft], stack: Stack
) -> None:
    """Publish the ports to which an import's proxy labels lead, unless that would bypass an access rule, and note the sites
    to write."""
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
            if (
                target.port
                and route.name not in restricted_names
                and (number := _publish_port(target.port, draft, services))
            ):
                fix = (
                    f'To use the reverse proxy instead, add [sites."{route.name}"] with service = "{draft.name}" and '
                    f"port = {number}"
                )
                stack.notes.add_difference(place, f"{route.proxy} does not forward {route.name} to it", fix)
                continue
        fix = f"Add a site for {route.key}, or use picluster services add, which keeps logins and paths"
        stack.notes.add_unsupported(place, f"no proxy reads its labels for {route.proxy}", fix)


def _publish_port(container_port: int, draft: ServiceDraft, services: Mapping[str, ServiceDraft]) -> int:
    """Return the node's port that leads to a container's TCP port, publishing it if needed; or 0 if that is impossible.

    Publishing adds `container_port` to the draft under the same number. That is impossible if SSH or one of the `services`
    has the number, or if the container is one-shot or uses another's network. On the host's network, the port is returned
    as it is.
    """
    if draft.host_network:
        return container_port
    node_port = draft.published.get((container_port, "tcp"))
    if node_port is not None:
        return node_port if any((port.number, port.protocol) == (node_port, "tcp") for port in draft.ports) else 0
    taken_ports = {SSH, *(port for other in services.values() for port in other.published.values())}
    if container_port in taken_ports or draft.network.owner or draft.oneshot:
        return 0
    draft.published[container_port, "tcp"] = container_port
    draft.ports.append(Port(container_port, container_port))
    return container_port
