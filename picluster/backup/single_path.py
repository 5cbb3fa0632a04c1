"""One file or folder of a backup: where a container's path is in its volume, and whether it may be restored alone."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Mapping
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import DATABASE_FOLDERS, Mount, Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.texts.amounts import join_first_few
from picluster.errors import BackupError
from picluster.inventory.apps import services_named
from picluster.runtime.rules.seed_listing import DATABASE_LOG, DATABASE_SIGN

OWN_PREFIXES = (".picluster-", ".replaced-", ".incoming")
"""These begin the names of picluster's own files at the top of a volume."""


@frozen_dataclass
class VolumePath:
    service: Service
    seen: str
    """The path in the service's container, or on the node if it has no container."""
    volume: Volume
    inside: str
    """The path in the volume, with a leading slash."""


@frozen_dataclass
class StoredPath:
    """What a version has at a path."""

    is_folder: bool
    files: int
    bytes: int


def locate_path(inventory: Inventory, name: str, typed_path: str) -> VolumePath:
    """Find the volume of a path that a container of the named app or service sees. Raises BackupError.

    If several containers see different data there, the one with exactly that name counts, as for `picluster cp`.
    """
    seen = posixpath.normpath(f"/{typed_path.lstrip('/')}")
    services = services_named(inventory, name)
    if not services:
        raise BackupError(f"there is no service {name} in the inventory. See picluster ps")
    places = [place for service in services if (place := _find_in_volume(service, seen))]
    places = [place for place in places if place.service.name == name] or places
    if not places:
        mounts = (mount.target for one in services for mount in _list_mounts(one) if _find_in_volume(one, mount.target))
        choices = join_first_few(list(dict.fromkeys(mounts)))
        advice = f"Use a path in {choices}, or extract" if choices else "Extract"
        raise BackupError(f"{seen} is not in a volume of {name}. {advice} all files: picluster restore {name} --to DIR")
    if len({(place.volume, place.inside) for place in places}) > 1:
        choices = ", ".join(f"{name}/{place.service.name.removeprefix(f'{name}-')}" for place in places)
        raise BackupError(f"several containers of {name} have {seen}. Choose one of {choices}")
    place = places[0]
    volumes = (volume for service in inventory.services for volume in service.volumes)
    if any(is_within(volume.path, place.volume.path + place.inside) for volume in volumes):
        raise BackupError(f"{seen} holds a whole volume. Name a path in it, or restore all data: picluster restore {name}")
    if place.inside[1:].startswith(OWN_PREFIXES):
        raise BackupError(f"{seen} belongs to picluster. See picluster services kept {name}")
    if is_within(place.inside, f"/{DATABASE_FOLDERS}"):
        raise explain_database(place)
    return place


def _list_mounts(service: Service) -> Iterable[Mount]:
    return service.container.mounts if service.container else [Mount(one.path, one.path) for one in service.volumes]


def _find_in_volume(service: Service, seen: str) -> VolumePath | None:
    mounts = [mount for mount in _list_mounts(service) if is_within(seen, mount.target)]
    if (mount := max(mounts, key=lambda mount: len(mount.target), default=None)) is None:
        return None
    path = posixpath.normpath(posixpath.join(mount.source, posixpath.relpath(seen, mount.target)))
    volumes = [volume for volume in service.volumes if is_within(path, volume.path)]
    volume = max(volumes, key=lambda volume: len(volume.path), default=None)
    return VolumePath(service, seen, volume, path.removeprefix(volume.path)) if volume else None


def survey_path(place: VolumePath, top: str, entries: Iterable[Mapping[str, Any]]) -> StoredPath | None:
    """Return what a version has at the path, or None. Raises BackupError for a link, and for a part of a database.

    `entries` are the lines of `restic ls`, and `top` is the volume's path in them.
    """
    wanted = top + place.inside
    kind = ""
    files = 0
    size = 0
    siblings = set()
    for entry in (entry for entry in entries if is_within(entry.get("path", ""), top)):
        path = entry["path"]
        folder, name = posixpath.split(path)
        if entry["type"] == "symlink" and is_within(wanted, path):
            raise explain_link(place, "in this backup")
        if DATABASE_SIGN.fullmatch(name) and is_within(posixpath.dirname(wanted), folder):
            raise explain_database(place)
        if path == wanted:
            kind = entry["type"]
        if folder == posixpath.dirname(wanted):
            siblings.add(path)
        if is_within(path, wanted) and entry["type"] != "dir":
            files += 1
            size += entry.get("size", 0)
    logs = filter(None, map(DATABASE_LOG.fullmatch, siblings))
    if kind == "file" and any(log[1] in siblings and wanted in (log[0], log[1]) for log in logs):
        raise explain_database(place)
    return StoredPath(kind == "dir", files, size) if kind in ("file", "dir") else None


def explain_link(place: VolumePath, when: str) -> BackupError:
    problem = f"{place.seen} is a symbolic link or is inside one {when}, and a link may lead out of the volume"
    return BackupError(f"{problem}. Name the path that it leads to, or the folder that has the link")


def explain_database(place: VolumePath) -> BackupError:
    problem = f"{place.seen} is part of a database, whose files must be restored together"
    return BackupError(f"{problem}. Name the database's whole folder, or run picluster restore {place.service.app_name}")
