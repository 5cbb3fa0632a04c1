"""Chooses what has to stay the same in a move, from Docker's containers, the inventory, and a first look at the apps."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Protocol, cast

from picluster.apps.compose.mounts import SYSTEM_PATH
from picluster.apps.moves.old_routes import is_label_proxy
from picluster.apps.moves.projects import OldContainer, OldProject
from picluster.apps.moves.proof.comparison import Finding
from picluster.apps.moves.proof.observation import Endpoint, Entrance, Observation, Part, PartQuestions, Questions
from picluster.apps.moves.proxy_decision import Site, Sites, find_sites_address
from picluster.apps.routes.route import ContainerTarget, Route
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.inventory.apps import AppSource, apps_of
from picluster.inventory.site_paths import EXACT
from picluster.services.health.answers import NON_HTTP_PORTS
from picluster.services.links.calls import list_links
from picluster.services.name_service.name_records import is_pihole
from picluster.services.old_addresses.limits import list_limited_ports

SCHEMES = {"http": 80, "https": 443}
DNS_PORT = 53
FIRST_RANDOM_PORT = 32_768
ADDRESS = re.compile(r"[\d.]+|.*:.*")
HOST_AND_PORT = re.compile(r"(?<![\w.-])([A-Za-z][\w.-]*):(\d{1,5})\b")


class VisitedSite(Site, Protocol):
    """Adds the attributes of a site that its visitor needs."""

    name: str
    path: str
    listen: int | None
    is_guarded: bool
    closes_port: bool


@frozen_dataclass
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
        """Whether Traefik, nginx-proxy or caddy-docker-proxy runs on the machine."""
        return any(container.is_running and is_label_proxy(container) for container in self.containers)


@frozen_dataclass
class MovingPart:
    """A container that moves, both as a service on the Pis and as Docker has it."""

    app: AppSource
    service: Service
    container: OldContainer
    machine: Machine


@dataclass(frozen=True)
class Move:
    """The containers of one move, and its direction."""

    inventory: Inventory
    parts: Mapping[Part, MovingPart]
    to_docker: bool

    def choose_questions(self, first_look: Observation) -> Questions:
        """Return the mounts, ports, links and routes to compare before and after the move."""
        ports = {part: self._choose_ports(part, first_look) for part in self.parts}
        questions = {}
        entrances = list(self._list_route_entrances())
        for part, moving_part in self.parts.items():
            links = {*self._list_named_links(part, ports, first_look), *self._list_open_links(part, first_look)}
            names = {Endpoint(link.host) for link in links if not ADDRESS.fullmatch(link.host)}
            questions[part] = PartQuestions(
                tuple(self._list_mounts(part)),
                frozenset(ports[part]),
                tuple(sorted(links | names)),
                replaced_mounts=_list_seeded_mounts(moving_part.service),
                fixed_mounts=_list_fixed_mounts(moving_part.service, self.inventory) if self.to_docker else (),
            )
            entrances += self._list_published_ports(part, ports[part])
        without_data = frozenset(part.app for part, moving_part in self.parts.items() if moving_part.app.without)
        reachable = tuple(entrance for entrance in entrances if entrance.old.host and entrance.new.host)
        return Questions(questions, reachable, without_data, needs_each_scheme=not self.to_docker)

    def list_unprovable_routes(self) -> Iterator[Finding]:
        """Yield a finding for each route that cannot be probed under Docker, and each site that will not answer after an
        export."""
        unreachable = (
            entrance for entrance in self._list_route_entrances() if not (entrance.old.host and entrance.new.host)
        )
        for app, name in dict.fromkeys((entrance.app, entrance.name) for entrance in unreachable):
            yield Finding(
                app, "route", name, f"{name} cannot be probed under Docker because that machine has no known address"
            )
        for moving_part in self.parts.values() if self.to_docker else ():
            for site in self._list_open_sites():
                if site.service == moving_part.service.name and _find_route(site, moving_part.machine) is None:
                    sentence = (
                        f"{site.key} will not respond because no proxy on {moving_part.machine.name} has a route for it"
                    )
                    yield Finding(moving_part.app.name, "route", site.key, sentence)

    def list_closed_routes(self) -> dict[str, set[str]]:
        """Return the routes of each app that have no open site on the Pis, by the plan or by the owner's edit. There are
        none in an export, or on a machine whose proxy does not run."""
        open_keys = {site.key for site in self._list_open_sites()}
        closed_routes: dict[str, set[str]] = {}
        for part, moving_part in () if self.to_docker else self.parts.items():
            projects = {
                project.name for project in moving_part.machine.projects if moving_part.container in project.containers
            }
            for route in moving_part.machine.routes if moving_part.machine.has_running_proxy else ():
                target = route.target.container.name if isinstance(route.target, ContainerTarget) else ""
                is_its_route = target == moving_part.container.name if target else bool(projects & route.projects)
                if is_its_route and not route.is_internal and route.key not in open_keys:
                    closed_routes.setdefault(part.app, set()).add(route.key)
        return closed_routes

    def _list_mounts(self, part: Part) -> Iterator[str]:
        """Yield the paths in the container of the mounts to compare.

        This leaves out data that stays behind on purpose, and what each machine has for itself, such as /etc/localtime.
        """
        moving_part = self.parts[part]
        mounts = moving_part.service.container.mounts if moving_part.service.container else ()
        copied_targets = {
            mount.target
            for mount in mounts
            for volume in moving_part.service.volumes
            if is_within(mount.source, volume.path)
        }
        for mount in () if part.name in moving_part.app.without else moving_part.container.mounts:
            is_system = SYSTEM_PATH.fullmatch(mount.source) or mount.source == "/etc/timezone"
            if mount.is_volume or mount.target in copied_targets or not is_system:
                yield mount.target

    def _choose_ports(self, part: Part, first_look: Observation) -> list[tuple[int, str]]:
        """Return (port, protocol) for the ports at which the container has to listen after the move too.

        These are the declared ports at which it listens now. Other ports may be chosen anew at each start, so they count
        only if there is no declared one.
        """
        moving_part = self.parts[part]
        inside = first_look.find_inside_view(part)
        listening = inside.listening if inside else frozenset()
        declared = {(port.inside, port.protocol) for port in (*moving_part.container.ports, *moving_part.service.ports)}
        declared |= {(number, "tcp") for number in moving_part.container.exposed}
        fixed = {(number, protocol) for number, protocol in listening if protocol == "tcp" and number < FIRST_RANDOM_PORT}
        return sorted(listening & declared or fixed)

    def _list_named_links(
        self, part: Part, ports: Mapping[Part, Sequence[tuple[int, str]]], first_look: Observation
    ) -> Iterator[Endpoint]:
        """Yield the names and ports that a container should reach: its app's other containers, and those that its settings
        name."""

        def list_endpoints(host: str, callee: Part) -> list[Endpoint]:
            """Return the endpoints to try for a called container: a lookup of the name `host`, and each of its TCP
            ports."""
            return [Endpoint(host), *(Endpoint(host, number) for number, protocol in ports[callee] if protocol == "tcp")]

        moving_part = self.parts[part]
        for other in self.parts:
            if other.app == part.app and other != part and first_look.find_inside_view(other):
                yield from list_endpoints(other.name, other)
        parts_by_service = {other.service.name: key for key, other in self.parts.items()}
        for link in list_links(self.inventory):
            if link.caller.name == moving_part.service.name and link.protocol == "tcp":
                callee = parts_by_service.get(link.callee.name)
                yield from (
                    list_endpoints(link.host, callee) if callee and not link.port else [Endpoint(link.host, link.port)]
                )
        networks = [network for container in moving_part.machine.containers for network in container.networks]
        for host, number in HOST_AND_PORT.findall(moving_part.container.settings):
            if any(host in network.aliases for network in networks):
                yield Endpoint(host, int(number))

    def _list_open_links(self, part: Part, first_look: Observation) -> Iterator[Endpoint]:
        """Yield the containers, or ports of the Docker host, to which a container has open connections.

        Many programs keep such addresses in their database, so their settings do not show them.
        """
        machine = self.parts[part].machine
        hosts = {machine.address: machine.address}
        if self.to_docker:
            names = {service: name for app in apps_of(self.inventory).values() for name, service in app.parts.items()}
            for service in self.inventory.services:
                if service.container and service.name in names:
                    hosts[service.container.network.address] = names[service.name]
        else:
            hosts |= {network.address: other.part for other in machine.containers for network in other.networks}
        inside = first_look.find_inside_view(part)
        for remote in inside.connections if inside else ():
            if hosts.get(remote.host) and remote.port < FIRST_RANDOM_PORT:
                yield Endpoint(hosts[remote.host], remote.port)

    def _list_published_ports(self, part: Part, listening: Sequence[tuple[int, str]]) -> Iterator[Entrance]:
        """Yield an entrance, with its old and new address, for each TCP port that is published both under Docker and on the
        Pis, and for DNS over UDP. In the host's network, the `listening` ports count. A service without a floating address
        has none."""
        moving_part = self.parts[part]
        floating = self.inventory.configuration.find_address(moving_part.service.address or "")
        if floating is None:
            return
        numbers = [
            (port, port, port) for port, protocol in listening if moving_part.container.host_network and protocol == "tcp"
        ]
        for docker_port in moving_part.container.ports or moving_part.container.published:
            on_pis = [
                port.number
                for port in moving_part.service.ports
                if (port.inside, port.protocol) == (docker_port.inside, "tcp")
            ]
            if (
                on_pis
                and docker_port.number
                and docker_port.protocol == "tcp"
                and docker_port.at in ("", moving_part.machine.address)
            ):
                numbers.append(
                    (
                        docker_port.inside,
                        docker_port.number,
                        docker_port.number if docker_port.number in on_pis else on_pis[0],
                    )
                )
        restricted = self._find_restricted_ports(moving_part.service)
        for inside, docker_number, pi_number in (one for one in numbers if (one[2], "tcp") not in restricted):
            endpoints = self._order_old_and_new(
                Endpoint(moving_part.machine.address, docker_number), Endpoint(str(floating.address), pi_number)
            )
            yield Entrance(part.app, f"port {inside} of {part}", *endpoints, "" if inside in NON_HTTP_PORTS else "http")
        is_dns_open = (DNS_PORT, "udp") in listening and (DNS_PORT, "udp") not in restricted
        if is_dns_open and (moving_part.container.host_network or _publishes_dns(moving_part)):
            endpoints = self._order_old_and_new(
                Endpoint(moving_part.machine.address, DNS_PORT), Endpoint(str(floating.address), DNS_PORT)
            )
            yield Entrance(part.app, f"port {DNS_PORT}/udp of {part}", *endpoints, is_dns=True)

    def _find_restricted_ports(self, service: Service) -> set[tuple[int, str]]:
        """Return the ports that may refuse this computer on the Pis, for an access rule or a list of sources."""
        sites = next((setting.sites for setting in self.inventory.settings if isinstance(setting, Sites)), ())
        guards = (site for site in cast("Sequence[VisitedSite]", sites) if site.closes_port)
        guarded = {site.port for site in guards if site.service == service.name}
        insides = {port.inside for port in service.ports if port.number in guarded}
        guarded |= {port.number for port in service.ports if port.inside in insides}
        limited = (passed for passed, limit in list_limited_ports(self.inventory) if limit.service.name == service.name)
        return {(number, "tcp") for number in guarded} | {
            (number, one.protocol) for one in limited for number in one.numbers
        }

    def _list_route_entrances(self) -> Iterator[Entrance]:
        """Yield the entrances to compare for each route of Docker's proxy that is also an open site on the Pis.

        The plan has already named the routes that stay closed.
        """
        for machine in {moving_part.machine.name: moving_part.machine for moving_part in self.parts.values()}.values():
            apps = {
                moving_part.service.name: part.app
                for part, moving_part in self.parts.items()
                if moving_part.machine is machine
            }
            for site in self._list_open_sites() if self.to_docker or machine.has_running_proxy else ():
                route = _find_route(site, machine)
                if route and (site.service in apps or (site.host and machine.is_node)):
                    yield from self._list_site_entrances(apps.get(site.service or "", ""), site, route, machine)

    def _list_site_entrances(self, app: str, site: VisitedSite, route: Route, machine: Machine) -> Iterator[Entrance]:
        """Yield the HTTP and HTTPS entrances of one site, each with its address at Docker's proxy and at the cluster's
        reverse proxy."""
        path = site.path.removesuffix(EXACT) or "/"
        if path == "/" and any(is_pihole(service) for service in self.inventory.services if service.name == site.service):
            path = "/admin/"  # the cluster's reverse proxy redirects there, where Pi-hole itself refuses
        published = [port for container in machine.containers if is_label_proxy(container) for port in container.published]
        for scheme in ("https",) if route.access.is_https_only else SCHEMES:
            number = SCHEMES[scheme]
            is_usual = any(port.number == number for port in published)
            proxy_number = next((port.number for port in published if port.inside == number and not is_usual), number)
            endpoints = self._order_old_and_new(
                Endpoint(machine.address, proxy_number), Endpoint(find_sites_address(self.inventory), number)
            )
            entrance = Entrance(
                app, f"{scheme}://{site.name}{path}", *endpoints, scheme, site.name, path, is_guarded=site.is_guarded
            )
            yield entrance if app else replace(entrance, needs_switch_of=machine.name)
            if machine.is_node and not self.to_docker:  # the home's DNS still leads there
                yield replace(entrance, new=Endpoint(machine.address, number), needs_switch_of=machine.name)

    def _list_open_sites(self) -> list[VisitedSite]:
        """Return the inventory's sites that admit somebody, and have no listening port of their own."""
        sites = next((setting.sites for setting in self.inventory.settings if isinstance(setting, Sites)), ())
        return [site for site in cast("Sequence[VisitedSite]", sites) if site.listen is None and site.allow != ()]

    def _order_old_and_new(self, with_docker: Endpoint, on_pis: Endpoint) -> tuple[Endpoint, Endpoint]:
        """Return the two endpoints as (before the move, after the move)."""
        return (on_pis, with_docker) if self.to_docker else (with_docker, on_pis)


def _publishes_dns(moving_part: MovingPart) -> bool:
    return any((port.number, port.protocol) == (DNS_PORT, "udp") for port in moving_part.container.ports)


def _find_route(site: VisitedSite, machine: Machine) -> Route | None:
    """Return the route of Docker's proxy with the site's host name and the longest matching path, or None."""
    if not any(map(is_label_proxy, machine.containers)):
        return None
    routes = (route for route in machine.routes if route.name == site.name and site.path.startswith(route.path))
    return max(routes, key=lambda route: len(route.path), default=None)


def _list_seeded_mounts(service: Service) -> frozenset[str]:
    """Return the paths in the container that come from a read-only seed."""
    tops = {volume.name: volume.path for volume in service.volumes}
    seeded = [f"{tops[seed.volume]}/{seed.path}" for seed in service.seeds if seed.read_only]
    mounts = service.container.mounts if service.container else ()
    return frozenset(mount.target for mount in mounts if any(is_within(mount.source, path) for path in seeded))


def _list_fixed_mounts(service: Service, inventory: Inventory) -> tuple[str, ...]:
    """Return the paths in the container of its installed files, and of its mounts of volumes that no container writes."""
    all_mounts = (mount for other in inventory.services if other.container for mount in other.container.mounts)
    written = [mount.source for mount in all_mounts if not mount.read_only]
    mounts = service.container.mounts if service.container else ()
    in_volumes = (mount for mount in mounts if any(is_within(mount.source, volume.path) for volume in service.volumes))
    fixed = (
        one for one in in_volumes if not any(is_within(one.source, path) or is_within(path, one.source) for path in written)
    )
    return (*(target for target, _ in service.files), *(mount.target for mount in fixed))
