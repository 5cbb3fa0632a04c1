"""The ports of a Compose file's containers to which sites can lead."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv4Network, IPv6Network, ip_network

from picluster.apps.compose.draft import ServiceDraft, Stack
from picluster.apps.compose.section import Section
from picluster.apps.routes.route import ContainerTarget, LabelledContainer
from picluster.inventory.apps import Weight


def list_exposed_ports(section: Section, draft: ServiceDraft) -> tuple[int, ...]:
    """Return the container's TCP ports from `expose` and `ports`."""
    exposed = (match[1] for text in section.read_texts("expose") if (match := re.fullmatch(r"(\d{1,5})(?:/tcp)?", text)))
    return tuple(sorted({*map(int, exposed), *(port for port, protocol in draft.published if protocol == "tcp")}))


def read_labelled_containers(
    sections: Mapping[str, Section], services: Mapping[str, ServiceDraft], stack: Stack
) -> tuple[LabelledContainer, ...]:
    """Return the containers with the labels and variables that a proxy reads, and note the routes that are lost.

    The keys of `sections` and `services` are names in the Compose file.
    """
    containers = []
    for name, section in sections.items():
        labels = {key: value or "" for key, value in section.read_pairs("labels").items()}
        variables = services[name].environment | services[name].passwords
        owner = stack.network_owners.get(name, "")
        open_ports = tuple(port for port in services[name].ports if port.number not in services[name].private_ports)
        containers.append(LabelledContainer("", name, name, labels, variables, published=open_ports, network_owner=owner))
    _note_routes_without_site(containers, services, stack)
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


def _note_routes_without_site(
    containers: Sequence[LabelledContainer], services: Mapping[str, ServiceDraft], stack: Stack
) -> None:
    """Note each route of an import, and those of an app to which nothing leads.

    No port is published in their place, since the proxy's own settings may have guarded them.
    """
    if stack.target.is_app and not _has_only_routes(containers, services, stack):
        return
    from picluster.apps.routes.reading import read_routes  # noqa: PLC0415  loading an inventory rarely needs it

    routes = read_routes(containers)
    if stack.target.is_app:
        if names := [route.key for route in routes if not route.is_internal]:
            stack.notes.verdict_warnings.append((Weight.DOUBTFUL, f"it has no port, and no site in place of {names[0]}"))
        return
    for route in routes:
        place: tuple[str, ...] = ("services",)
        if isinstance(route.target, ContainerTarget):
            place = ("services", route.target.container.network_owner or route.target.container.part, "labels")
        fix = f"Add a site for {route.key}, or use picluster services add, which keeps logins and paths"
        stack.notes.add_unsupported(place, f"no proxy reads its labels for {route.proxy}", fix)


def _has_only_routes(containers: Sequence[LabelledContainer], services: Mapping[str, ServiceDraft], stack: Stack) -> bool:
    """Tell whether the app has settings for a proxy, and neither a port nor a site."""
    has_port = any(draft.published or draft.host_network for draft in services.values())
    keys = (key.lower() for container in containers for key in (*container.labels, *container.variables))
    is_for_proxy = any(key.startswith(("traefik.", "caddy", "virtual_host")) for key in keys)
    return is_for_proxy and not has_port and not stack.target.site_ports
