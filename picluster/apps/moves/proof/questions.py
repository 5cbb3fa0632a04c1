"""Chooses what has to stay the same in a move, from Docker's containers, the inventory, and a first look at the apps."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Protocol, cast

from picluster.apps.compose.mounts import SYSTEM
from picluster.apps.moves.old_routes import is_label_proxy
from picluster.apps.moves.projects import OldContainer, OldProject
from picluster.apps.moves.proof.comparison import Finding
from picluster.apps.moves.proof.observation import Endpoint, Entrance, Observation, Part, PartQuestions, Questions
from picluster.apps.moves.proxy_fate import Site, Sites, find_sites_address
from picluster.apps.routes.route import ContainerTarget, Route
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.inventory.apps import AppSource, apps_of
from picluster.inventory.site_paths import EXACT
from picluster.services.links.calls import list_links
from picluster.services.name_records import is_pihole

SCHEMES = {"http": 80, "https": 443}
DNS_PORT = 53
FIRST_RANDOM_PORT = 32_768
MOST_PORTS = 16
"""Of a container with a range of ports, so many are tried."""
NO_HTTP = frozenset((53, 139, 445, 502, 514, 601, 1883, 2003, 3306, 5432, 5672, 6379, 6638, 8883, 9100, 11211, 27017))
"""Nothing is sent to these ports. Valkey would log a request as an attack, and a printer would print it."""
CALL = re.compile(r"(?<![\w.-])([A-Za-z][\w.-]*):(\d{1,5})\b")


class VisitedSite(Site, Protocol):
    """Adds the attributes of a site that its visitor needs."""

    name: str
    path: str
    listen: int | None
    is_guarded: bool


@dataclass(frozen=True, slots=True)
class Machine:
    """Describes a machine with Docker."""

    name: str
    address: str
    """If this is empty, ports are only observed from within their containers."""
    is_node: bool
    projects: Sequence[OldProject]
    routes: Sequence[Route] = ()

    @property
    def containers(self) -> list[OldContainer]:
        return [container for project in self.projects for container in project.containers]

    @property
    def has_running_proxy(self) -> bool:
        return any(container.is_running and is_label_proxy(container) for container in self.containers)


@dataclass(frozen=True, slots=True)
class MovingPart:
    """Joins the two forms of a container."""

    app: AppSource
    service: Service
    container: OldContainer
    machine: Machine


@dataclass(frozen=True)
class Move:
    inventory: Inventory
    parts: Mapping[Part, MovingPart]
    to_docker: bool

    def choose_questions(self, first_look: Observation) -> Questions:
        ports = {part: self._choose_ports(part, first_look) for part in self.parts}
        questions = {}
        entrances = list(self._list_routes())
        for part, moving in self.parts.items():
            links = {*self._list_named_links(part, ports, first_look), *self._list_open_links(part, first_look)}
            names = {Endpoint(link.host) for link in links if link.host != moving.machine.address}
            questions[part] = PartQuestions(
                tuple(self._list_mounts(part)), frozenset(ports[part]), tuple(sorted(links | names))
            )
            entrances += list(self._list_published_ports(part, ports[part]))[:MOST_PORTS]
        without_data = frozenset(part.app for part, moving in self.parts.items() if moving.app.without)
        reachable = tuple(entrance for entrance in entrances if entrance.old.host and entrance.new.host)
        return Questions(questions, reachable, without_data, needs_each_scheme=not self.to_docker)

    def list_unprovable_routes(self) -> Iterator[Finding]:
        """Name the routes that cannot be asked, and the sites that cannot answer after an export."""
        unreachable = (entrance for entrance in self._list_routes() if not (entrance.old.host and entrance.new.host))
        for app, name in dict.fromkeys((entrance.app, entrance.name) for entrance in unreachable):
            yield Finding(
                app, "route", name, f"{name} cannot be asked under Docker, since that machine has no known address"
            )
        for moving in self.parts.values() if self.to_docker else ():
            for site in self._list_sites():
                if site.service == moving.service.name and _find_route(site, moving.machine) is None:
                    sentence = f"{site.key} will not answer, since no proxy on {moving.machine.name} has a route for it"
                    yield Finding(moving.app.name, "route", site.key, sentence)

    def list_closed_routes(self) -> dict[str, set[str]]:
        """Return the routes of each app that have no open site on the Pis, by the plan or by the owner's edit."""
        open_keys = {site.key for site in self._list_sites()}
        closed: dict[str, set[str]] = {}
        for part, moving in () if self.to_docker else self.parts.items():
            projects = {project.name for project in moving.machine.projects if moving.container in project.containers}
            for route in moving.machine.routes if moving.machine.has_running_proxy else ():
                target = route.target.container.name if isinstance(route.target, ContainerTarget) else ""
                is_its_route = target == moving.container.name if target else bool(projects & route.projects)
                if is_its_route and not route.is_internal and route.key not in open_keys:
                    closed.setdefault(part.app, set()).add(route.key)
        return closed

    def _list_mounts(self, part: Part) -> Iterator[str]:
        """Leave out data that stays behind on purpose, and what each machine has for itself, such as /etc/localtime."""
        moving = self.parts[part]
        mounts = moving.service.container.mounts if moving.service.container else ()
        copied = {
            mount.target for mount in mounts for volume in moving.service.volumes if is_within(mount.source, volume.path)
        }
        for mount in () if part.name in moving.app.without else moving.container.mounts:
            is_system = SYSTEM.fullmatch(mount.source) or mount.source == "/etc/timezone"
            if mount.is_volume or mount.target in copied or not is_system:
                yield mount.target

    def _choose_ports(self, part: Part, first_look: Observation) -> list[tuple[int, str]]:
        """Take the declared ports at which it listens. Others may be chosen anew at each start, and count only if alone."""
        moving = self.parts[part]
        inside = first_look.find_inside(part)
        listening = inside.listening if inside else frozenset()
        declared = {(port.inside, port.protocol) for port in (*moving.container.ports, *moving.service.ports)}
        declared |= {(number, "tcp") for number in moving.container.exposed}
        fixed = {(number, protocol) for number, protocol in listening if protocol == "tcp" and number < FIRST_RANDOM_PORT}
        return sorted(listening & declared or fixed)[:MOST_PORTS]

    def _list_named_links(
        self, part: Part, ports: Mapping[Part, Sequence[tuple[int, str]]], first_look: Observation
    ) -> Iterator[Endpoint]:
        """Yield the app's other containers, and those that the settings name."""

        def list_endpoints(host: str, callee: Part) -> list[Endpoint]:
            return [Endpoint(host), *(Endpoint(host, number) for number, protocol in ports[callee] if protocol == "tcp")]

        moving = self.parts[part]
        for other in self.parts:
            if other.app == part.app and other != part and first_look.find_inside(other):
                yield from list_endpoints(other.name, other)
        parts_by_service = {other.service.name: key for key, other in self.parts.items()}
        for link in list_links(self.inventory):
            if link.caller.name == moving.service.name and link.protocol == "tcp":
                callee = parts_by_service.get(link.callee.name)
                yield from (
                    list_endpoints(link.host, callee) if callee and not link.port else [Endpoint(link.host, link.port)]
                )
        networks = [network for container in moving.machine.containers for network in container.networks]
        for host, number in CALL.findall(moving.container.settings):
            if any(host in network.aliases for network in networks):
                yield Endpoint(host, int(number))

    def _list_open_links(self, part: Part, first_look: Observation) -> Iterator[Endpoint]:
        """Yield the containers that it is connected to. Many programs keep such settings in their database."""
        machine = self.parts[part].machine
        hosts = {machine.address: machine.address}
        if self.to_docker:
            names = {service: name for app in apps_of(self.inventory).values() for name, service in app.parts.items()}
            for service in self.inventory.services:
                if service.container and service.name in names:
                    hosts[service.container.network.address] = names[service.name]
        else:
            hosts |= {network.address: other.part for other in machine.containers for network in other.networks}
        inside = first_look.find_inside(part)
        for remote in inside.connections if inside else ():
            if hosts.get(remote.host) and remote.port < FIRST_RANDOM_PORT:
                yield Endpoint(hosts[remote.host], remote.port)

    def _list_published_ports(self, part: Part, listening: Sequence[tuple[int, str]]) -> Iterator[Entrance]:
        moving = self.parts[part]
        floating = self.inventory.configuration.floating(moving.service.address or "")
        if floating is None:
            return
        numbers = [(port, port, port) for port, protocol in listening if moving.container.host_network and protocol == "tcp"]
        for old in moving.container.ports or moving.container.published:
            on_pis = [port.number for port in moving.service.ports if (port.inside, port.protocol) == (old.inside, "tcp")]
            if on_pis and old.number and old.protocol == "tcp" and old.at in ("", moving.machine.address):
                numbers.append((old.inside, old.number, old.number if old.number in on_pis else on_pis[0]))
        for inside, docker_number, pi_number in numbers:
            places = self._orient(
                Endpoint(moving.machine.address, docker_number), Endpoint(str(floating.address), pi_number)
            )
            yield Entrance(part.app, f"port {inside} of {part}", *places, "" if inside in NO_HTTP else "http")
        if (DNS_PORT, "udp") in listening and (moving.container.host_network or _publishes_dns(moving)):
            places = self._orient(Endpoint(moving.machine.address, DNS_PORT), Endpoint(str(floating.address), DNS_PORT))
            yield Entrance(part.app, f"port {DNS_PORT}/udp of {part}", *places, is_dns=True)

    def _list_routes(self) -> Iterator[Entrance]:
        """Yield each route that is also an open site. The plan has named those that stay closed."""
        for machine in {moving.machine.name: moving.machine for moving in self.parts.values()}.values():
            apps = {moving.service.name: part.app for part, moving in self.parts.items() if moving.machine is machine}
            for site in self._list_sites() if self.to_docker or machine.has_running_proxy else ():
                route = _find_route(site, machine)
                if route and (site.service in apps or (site.host and machine.is_node)):
                    yield from self._list_entrances(apps.get(site.service or "", ""), site, route, machine)

    def _list_entrances(self, app: str, site: VisitedSite, route: Route, machine: Machine) -> Iterator[Entrance]:
        path = site.path.removesuffix(EXACT) or "/"
        if path == "/" and any(is_pihole(service) for service in self.inventory.services if service.name == site.service):
            path = "/admin/"  # the front door redirects there, where Pi-hole itself refuses
        published = [port for container in machine.containers if is_label_proxy(container) for port in container.published]
        for scheme in ("https",) if route.access.is_https_only else SCHEMES:
            number = SCHEMES[scheme]
            is_usual = any(port.number == number for port in published)
            proxy_number = next((port.number for port in published if port.inside == number and not is_usual), number)
            places = self._orient(
                Endpoint(machine.address, proxy_number), Endpoint(find_sites_address(self.inventory), number)
            )
            entrance = Entrance(
                app, f"{scheme}://{site.name}{path}", *places, scheme, site.name, path, is_guarded=site.is_guarded
            )
            yield entrance if app else replace(entrance, needs_switch_of=machine.name)
            if machine.is_node and not self.to_docker:  # the home's DNS still leads there
                yield replace(entrance, new=Endpoint(machine.address, number), needs_switch_of=machine.name)

    def _list_sites(self) -> list[VisitedSite]:
        sites = next((setting.sites for setting in self.inventory.settings if isinstance(setting, Sites)), ())
        return [site for site in cast("Sequence[VisitedSite]", sites) if site.listen is None and site.allow != ()]

    def _orient(self, with_docker: Endpoint, on_pis: Endpoint) -> tuple[Endpoint, Endpoint]:
        return (on_pis, with_docker) if self.to_docker else (with_docker, on_pis)


def _publishes_dns(moving: MovingPart) -> bool:
    return any((port.number, port.protocol) == (DNS_PORT, "udp") for port in moving.container.ports)


def _find_route(site: VisitedSite, machine: Machine) -> Route | None:
    if not any(map(is_label_proxy, machine.containers)):
        return None
    routes = (route for route in machine.routes if route.name == site.name and site.path.startswith(route.path))
    return max(routes, key=lambda route: len(route.path), default=None)
