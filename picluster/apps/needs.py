"""Finds what an app lacks in this inventory: a file, a volume that another app filled, or sole use of a database or port."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from functools import cache, partial
from itertools import combinations

from picluster.apps.compose.mounts import DOCKER_VOLUMES
from picluster.apps.missing_files import list_missing_files, was_deployed
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import PortRange, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode, Service
from picluster.core.texts.amounts import join_with_and
from picluster.inventory.apps import AppSource, Weight, apps_of
from picluster.inventory.images.known_images import ImageRole, find_known_image
from picluster.inventory.survival import AppNeeds, BuildFindings, list_possible_hosts
from picluster.services.links.peers import get_network


@frozen_dataclass
class PortClash:
    apps: frozenset[str]
    is_certain: bool
    """Whether the two always run on one Pi. Otherwise the clash comes only when they meet."""
    text: str


def _find_port_clashes(inventory: Inventory) -> Iterator[PortClash]:
    """Yield the first clash of each two services.

    The inventory refuses a clash between two `ports` keys. A Compose file can publish more: ranges, other protocols, and
    ports at a loopback or private address. Inventories with a clash among those have to keep loading, so it is only a need.
    """
    if not any(get_network(service).unmanaged_ports for service in inventory.services):
        return
    publishers = [(service, ports) for service in inventory.services if (ports := _list_published_ports(service))]
    for (first, first_ports), (second, second_ports) in combinations(publishers, 2):
        numbers = (_find_common_port(one, other) for one in first_ports for other in second_ports)
        if not (number := next(filter(None, numbers), 0)):
            continue
        second_hosts = list_possible_hosts(inventory, second)
        if not (nodes := [node for node in list_possible_hosts(inventory, first) if node in second_hosts]):
            continue
        apps = frozenset((first.app_name, second.app_name))
        if first.address == second.address and RunMode.EVERYWHERE not in (first.run, second.run):
            yield PortClash(apps, True, f"{first.name} and {second.name} would both use port {number}. Change one of them")
        else:
            problem = f"{first.name} and {second.name} both need port {number} on {join_with_and(nodes)}"
            yield PortClash(apps, False, f"{problem}, so one cannot start beside the other. Change or delete that port")


def _list_published_ports(service: Service) -> list[PortRange]:
    single_ports = (PortRange(port.number, port.inside, 1, port.protocol, port.at) for port in service.ports)
    return [*single_ports, *(ports for ports in get_network(service).unmanaged_ports if ports.number)]


def _find_common_port(first: PortRange, second: PortRange) -> int:
    """Return the lowest port that both would open at one address, or 0."""
    lowest = max(first.number, second.number)
    is_common = lowest < min(first.number + first.count, second.number + second.count)
    addresses_overlap = first.at == second.at or not first.at or not second.at
    return lowest if is_common and addresses_overlap and first.protocol == second.protocol else 0


DATABASE_FOLDER = re.compile(r"/(?:var/lib|bitnami|data/db|opt/couchdb/data)(?:/.*)?")


def list_app_needs(inventory: Inventory, source: str) -> Iterator[AppNeeds]:
    """Yield the needs of each app. `source` is the inventory's path."""
    second_servers = _find_second_servers(inventory)
    clashes = list(_find_port_clashes(inventory))
    for name, app in apps_of(inventory).items():
        findings = second_servers.get(name, ())
        conflict = next((text for weight, text in findings if weight is Weight.DOES_NOT_WORK), "")
        reservations = [text for weight, text in findings if weight is Weight.DOUBTFUL]
        reservations += _list_unwritten_volumes(app, inventory)
        unexplained = [folder for folder in app.data if folder.is_unexplained]
        if unexplained and was_deployed(app, source):
            unexplained = []
        doubts = [app.heaviest[1]] if app.heaviest and app.heaviest[0] is Weight.MAY_NOT_WORK else []
        yield AppNeeds(
            name,
            conflict,
            list_missing_files(app, source),
            tuple(reservations),
            tuple(unexplained),
            obstacles=tuple(clash.text for clash in clashes if name in clash.apps and clash.is_certain),
            doubts=(*doubts, *(clash.text for clash in clashes if name in clash.apps and not clash.is_certain)),
            check_builds=cache(partial(_check_builds, app, inventory, source)),
        )


def _check_builds(app: AppSource, inventory: Inventory, source: str) -> BuildFindings:
    if not app.builds:
        return BuildFindings()
    from picluster.services.builds.commands.offline_check import check_builds  # noqa: PLC0415  most clusters build nothing

    return check_builds(app.builds, inventory, source)


def _find_second_servers(inventory: Inventory) -> dict[str, list[tuple[Weight, str]]]:
    """Return by app the containers that an earlier app runs too, on the same data, as if one file includes the other."""
    first_services: dict[tuple[object, ...], Service] = {}
    findings: dict[str, list[tuple[Weight, str]]] = {}
    for service in inventory.services:
        if not (service.app and (container := service.container)):
            continue
        folders = (*(volume.path for volume in service.volumes), *container.shares)
        mounts = [
            one for one in container.mounts if not one.read_only and any(is_within(one.source, path) for path in folders)
        ]
        known = find_known_image(container.image)
        databases = [one for one in mounts if known.role is ImageRole.DATABASE and DATABASE_FOLDER.fullmatch(one.target)]
        keys: list[tuple[object, ...]] = [(known.section, mount.source) for mount in databases]
        for key in keys or ([(container.image, container.entrypoint, container.command, *mounts)] if mounts else []):
            if (first := first_services.setdefault(key, service)).app != service.app:
                weight = Weight.DOES_NOT_WORK if databases else Weight.DOUBTFUL
                problem = f"{service.name} and {first.name} would run the same program on the same files"
                fix = "If one Compose file includes the other, add only the one that includes it"
                findings.setdefault(service.app, []).append((weight, f"{problem}. {fix}"))
    return findings


def _list_unwritten_volumes(app: AppSource, inventory: Inventory) -> Iterator[str]:
    """Yield a reservation for each volume from outside the app's project that all containers mount read-only."""
    for folder in app.data:
        name = folder.origin.removeprefix(f"{DOCKER_VOLUMES}/").partition("/")[0]
        if not folder.origin.startswith(DOCKER_VOLUMES) or name.startswith(f"{app.project}_"):
            continue
        written_and_places = (
            (mount.source, posixpath.normpath(f"{volume.path}/{folder.path}"))
            for service in inventory.services
            for volume in service.volumes
            if volume.name == folder.volume and service.container
            for mount in service.container.mounts
            if not mount.read_only
        )
        if not any(is_within(written, place) or is_within(place, written) for written, place in written_and_places):
            yield f"no app writes to the volume {name}, which it reads"
