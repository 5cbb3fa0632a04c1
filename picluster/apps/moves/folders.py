"""Which folder of Docker's is which folder in an app's volume. Containers tell that, by what they see at a path."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator
from dataclasses import dataclass

from picluster.apps.moves.projects import OldContainer, OldProject
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.errors import PiclusterError
from picluster.inventory.apps import AppSource, services_named
from picluster.inventory.survival import program_of

OF_ONE_WIDTH = ("postgres", "postgis", "pgvector", "pgvecto-rs", "timescaledb", "mongo")
"""Programs whose files do not open on a processor with another width of words."""
NARROW = ("arm", "armhf", "386")


@dataclass(frozen=True, slots=True, order=True)
class FolderPair:
    """Or a pair of files."""

    folder: str
    """Within the volume."""
    source: str
    """On the machine with Docker."""


def parts_with_data(inventory: Inventory, app: AppSource) -> dict[str, Service]:
    """By their names in the Compose file."""
    services = {service.name: service for service in services_named(inventory, app.name) if service.volumes}
    return {part: services[name] for part, name in app.parts.items() if name in services and part not in app.without}


def paired_folders(inventory: Inventory, app: AppSource, project: OldProject) -> tuple[Volume | None, list[FolderPair]]:
    """The volume, and its folders; outer ones first. Raises PiclusterError."""
    parts, sources = parts_with_data(inventory, app), dict[str, str]()
    volumes = {volume for service in parts.values() for volume in service.volumes}
    if len(volumes) > 1 or not all(volume.is_copied for volume in volumes):
        raise PiclusterError(f"its data is in several volumes. Move it without the key volumes of [apps.{app.name}]")
    for part, service in parts.items():
        if (container := project.container(part)) is None:
            fix = f'Run docker compose create there; or, if it has no data, write without = ["{part}"] in [apps.{app.name}]'
            raise PiclusterError(f"Docker has no container for {part}, so its data is unknown. {fix}")
        for pair in _pairs(service, container):
            if sources.setdefault(pair.folder, pair.source) != pair.source:
                problem = f"{pair.source} and {sources[pair.folder]} would both become its folder {pair.folder}"
                raise PiclusterError(f"{problem}. Run docker compose up -d there, with the same Compose file")
    pairs = sorted(FolderPair(*pair) for pair in sources.items())
    return next(iter(volumes), None), [pair for pair in pairs if not any(_has(outer, pair) for outer in pairs)]


def _pairs(service: Service, container: OldContainer) -> Iterator[FolderPair]:
    """Docker keeps a VOLUME of the image apart, even if it lies within a mount."""
    [volume], mounts = service.volumes, service.container.mounts if service.container else ()
    for old in container.mounts:
        around = [one for one in mounts if one.target == old.target or (old.is_volume and is_within(old.target, one.target))]
        mount = max(around, key=lambda one: len(one.target), default=None)
        if mount and is_within(mount.source, volume.path):
            if old.mounted_from:
                problem = f"Docker mounts {old.target} of {container.name} from {old.mounted_from}, and only while that runs"
                fix = "Mount it on that machine, name the folder in both Compose files, and run docker compose up -d there"
                raise PiclusterError(f"{problem}, so its data cannot be copied. {fix}")
            place = mount.source + old.target.removeprefix(mount.target)
            yield FolderPair(place.removeprefix(volume.path).strip("/"), posixpath.normpath(old.source))


def _has(outer: FolderPair, inner: FolderPair) -> bool:
    rest = inner.folder.removeprefix(outer.folder)
    return outer != inner and is_within(inner.folder, outer.folder) and inner.source == outer.source + rest


def unfit_data(image: str, made_on: str, wanted: str) -> bool:
    """Whether the files of this image do not open on the other architecture, as Docker or Debian names these."""
    return program_of(image) in OF_ONE_WIDTH and (made_on in NARROW) != (wanted in NARROW)
