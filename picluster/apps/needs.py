"""Finds what an app lacks in this inventory: a file, a volume that another app filled, or sole use of a database or port."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from functools import cache, partial

from picluster.apps.compose.mounts import DOCKER_VOLUMES
from picluster.apps.missing_files import list_missing_files, was_deployed
from picluster.apps.port_clashes import find_port_clashes
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.inventory.apps import AppSource, Weight, apps_of
from picluster.inventory.images.known_images import ImageRole, find_known_image
from picluster.inventory.survival import AppNeeds, BuildFindings

DATABASE_FOLDER = re.compile(r"/(?:var/lib|bitnami|data/db|opt/couchdb/data)(?:/.*)?")


def list_app_needs(inventory: Inventory, source: str) -> Iterator[AppNeeds]:
    """Yield the needs of each app. `source` is the inventory's path."""
    second_servers = _find_second_servers(inventory)
    clashes = list(find_port_clashes(inventory))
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
        for key in keys or [(container.image, container.entrypoint, container.command, *mounts)] * bool(mounts):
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
