"""What the controller knows of an app besides its services, and names that stand for several services."""

from __future__ import annotations

import enum
import json
import posixpath
import re
import zlib
from collections.abc import Mapping
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.timed_commands import TimedCommand
from picluster.errors import Mistake, PiclusterError
from picluster.inventory.groups import group_of
from picluster.inventory.images.builds import Build
from picluster.inventory.images.known_images import LateSaving, find_known_image
from picluster.inventory.service_spec import ServiceSpec
from picluster.inventory.toml.positions import KeyPath

LONGEST_NAME = 32
ORIGIN = re.compile(r"((?:[\w.][\w.-]*@)?\w[\w.-]+)(?::([^:]+))?")
"""A machine as for ssh, and the name of a project there."""


class Weight(enum.IntEnum):
    """The severity of a difference from Docker, for the verdict on its app."""

    DOUBTFUL = 1
    """It can fail over, but certainly lacks some files or an address that it had with Docker."""
    MAY_NOT_WORK = 2
    LOSES_DATA = 3
    DOES_NOT_WORK = 4


@frozen_dataclass
class DataFolder:
    """One mount of a Compose file that has data."""

    origin: str
    """Where Docker has it: an absolute path, or one from the Compose file's folder. Empty for a volume without a name."""
    volume: str
    path: str
    """The path within the volume; empty for the whole volume."""
    may_begin_empty: bool = False
    """Whether the owner has said that it continues no earlier folder."""
    is_unexplained: bool = False
    """Whether it is an external volume or a read-only folder of Docker's host, and the inventory says neither where its data
    is nor that it starts empty."""
    name: str = ""
    """Its name in the keys `folders` and `volumes`."""


@frozen_dataclass
class OptionalFiles:
    """What tells whether this computer lacks a file of an app. Paths are as its Compose file would write them."""

    present: tuple[str, ...] = ()
    """The files of settings that were read, and are not empty."""
    absent: frozenset[str] = frozenset()
    """The files that would have been read if they were there."""
    variables: tuple[tuple[str, str], ...] = ()
    """Each service with each of its variables whose value may come from `.env`."""


@frozen_dataclass
class AppSource:
    """`[apps.NAME]`, after its Compose file was read. Nodes get only the sections that it stands for."""

    name: str
    project: str
    """The name of the app's Compose project in Docker."""
    folder: str
    """The absolute path of its Compose file's folder."""
    sources: tuple[str, ...]
    """The absolute paths of all files that it was made from."""
    specs: tuple[ServiceSpec, ...]
    """The app's services. In an inventory that has been read, they include the keys of `[apps.NAME.services.PART]`."""
    data: tuple[DataFolder, ...]
    changed: tuple[Mistake, ...]
    """What works differently than with Docker."""
    files: Mapping[str, str] = field(hash=False, repr=False)
    """The texts of those `files` of its services that are not beside the inventory."""
    executables: tuple[str, ...]
    secrets: Mapping[str, str] = field(hash=False, repr=False)
    """The texts of the `secrets` of its services. Here and in `files`, bytes that are not UTF-8 are surrogates (PEP 383)."""
    volume: str = ""
    """The name of the volume that its keys `size` and `keep` are for; empty if it has none."""
    main: str = ""
    """The container that has the app's own name."""
    heaviest: tuple[Weight, str] | None = None
    """The most severe difference from Docker, with a text on its cause and fix."""
    parts: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The names of its services, by those in the Compose file."""
    origin: str = ""
    """The Docker host that still runs the app, in the form of `ORIGIN`."""
    without: tuple[str, ...] = ()
    """The services of the Compose file whose data stays on the Docker host."""
    compose_files: tuple[str, ...] = ()
    """The app's Compose files in their order, relative to its folder."""
    hosts: tuple[tuple[str, str], ...] = ()
    """The networks and host names of its containers."""
    compose: str = ""
    """The key `compose`, as a normalised path."""
    other_sections: Mapping[KeyPath, Mapping[str, object]] = field(default_factory=dict, hash=False)
    """The keys of its address and its volume."""
    exports: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The folders of file servers that its Compose file names, by their mount points."""
    sections: str = ""
    """The TOML text of all sections that the app stands for, for people."""
    node_sections: str = field(default="", kw_only=True)
    """The same for nodes, with typed containers."""
    timers: tuple[TimedCommand, ...] = ()
    log_allowances_mb: Mapping[str, int] = field(default_factory=dict, hash=False)
    """How much of their logs the nodes keep, for the services whose Compose file says so."""
    node_folders: tuple[str, ...] = ()
    """The paths of its only node that the key `volumes` names."""
    optional_files: OptionalFiles = OptionalFiles()
    disposable: tuple[str, ...] = ()
    """Patterns of the directories that are left out of its containers' layers."""
    late_savings: tuple[tuple[str, LateSaving], ...] = ()
    """What its programs hold in memory, by their services in the Compose file."""
    builds: tuple[Build, ...] = ()
    secret_files: tuple[str, ...] = ()
    """The absolute paths of the files that its Compose file declares as secrets."""
    inactive: Mapping[str, str] = field(default_factory=dict, hash=False)
    """Why a service of the Compose file is not on the Pis and how to change that, by its name there."""

    def docker_path_of(self, data: DataFolder) -> str:
        """Return the path of a data folder on the Docker host, resolved against the Compose file's folder."""
        return data.origin if data.origin.startswith("~") else posixpath.normpath(posixpath.join(self.folder, data.origin))


def apps_of(inventory: Inventory) -> dict[str, AppSource]:
    """Return the inventory's `[apps.NAME]` sections by name, with what was read from their Compose files."""
    return {app.name: app for app in inventory.settings if isinstance(app, AppSource)}


def builds_of(inventory: Inventory) -> dict[str, Build]:
    """Return how to build each image that comes from source, by the image's name."""
    return {build.image: build for app in apps_of(inventory).values() for build in app.builds}


def list_disposable_paths(inventory: Inventory, service: Service) -> tuple[str, ...]:
    """Return the patterns of the directories that the owner or `known_images.toml` leaves out of a container's layer.

    A path that ends with a slash is created before the start. Only `known_images.toml` has such paths.
    """
    app = apps_of(inventory).get(service.app)
    own = (path.rstrip("/") for path in app.disposable) if app else ()
    known = find_known_image(service.container.image).disposable if service.container else ()
    return tuple(dict.fromkeys((*own, *known)))


def is_host_path(origin: str) -> bool:
    """Tell whether the origin of a `DataFolder` is neither beside the Compose file nor a volume of Docker."""
    return origin.startswith(("/", "~")) and not origin.startswith("/var/lib/docker/volumes/")


def explain_external_volume(app: str, folder: DataFolder) -> tuple[str, str]:
    """Return the problem with a folder that `is_unexplained`, and its fix."""
    key = json.dumps(folder.name)
    problem = f"its external volume {posixpath.basename(posixpath.dirname(folder.origin))} would be a new, empty folder"
    if is_host_path(folder.origin):
        problem = f"it only reads {folder.origin}, which would be a new, empty folder"
    on_nas = f'If its files are on a NAS, set volumes = {{ {key} = "/mnt/nas" }} and shares = ["/mnt/nas"] in [apps.{app}]'
    if is_host_path(folder.origin) and folder.origin.startswith("/"):
        on_nas = f"If each Pi mounts it from a NAS, set shares = [{json.dumps(folder.origin)}] in [apps.{app}]"
    return problem, f'{on_nas}. To start empty, or to copy them with picluster services copy, set folders = {{ {key} = "" }}'


def has_own_backup(inventory: Inventory, service: Service) -> bool:
    """A container without mounts has its layer in the backups of its app's other containers, if those have any."""
    parts = (part for part in inventory.services if part.app == service.app)
    return bool(service.mounted_volumes or (service.volumes and not any(part.mounted_volumes for part in parts)))


def part_name(app: str, part: str, main: str = "") -> str:
    """Return the service name for a container of an app, usually `APP-PART`; the `main` container gets the app's name.

    A name that is too long is shortened with a checksum. The name depends on no other container.
    """
    slug = app if part == main else re.sub(r"[^a-z0-9]+", "-", part.lower()).strip("-")
    full_name = slug if f"{slug}-".startswith(f"{app}-") else f"{app}-{slug}".strip("-")
    return (
        full_name
        if len(full_name) <= LONGEST_NAME
        else f"{full_name[: LONGEST_NAME - 5]}-{zlib.crc32(full_name.encode()) & 0xFFFF:04x}"
    )


def services_named(inventory: Inventory, name: str) -> tuple[Service, ...]:
    """Return the services that a name means, in start order: all of an app, one service, or none.

    `immich/database` means one container of an app.
    """
    app, slash, part = name.partition("/")
    parts = [service for service in inventory.services if service.app and service.app == app]
    if slash:
        app_source = apps_of(inventory).get(app)
        return tuple(
            service for service in parts if service.name == part_name(app, part, app_source.main if app_source else "")
        )
    unordered = parts or [service for service in inventory.services if service.name == name]
    ordered = []
    while unordered:
        names = {service.name for service in unordered}
        ordered.append(next(service for service in unordered if names.isdisjoint(service.after)))
        unordered.remove(ordered[-1])
    return tuple(ordered)


def refuse_inactive_service(inventory: Inventory, name: str) -> None:
    """Raise PiclusterError if the name is that of a Compose service which is not on the Pis, so that it is not called
    unknown."""
    for app in apps_of(inventory).values():
        for part, reason in app.inactive.items():
            if name in (f"{app.name}/{part}", part_name(app.name, part)) and not services_named(inventory, name):
                raise PiclusterError(f"{name} is not deployed: {reason}, and run picluster up")


def suggest_whole_app(inventory: Inventory, name: str) -> str:
    """Return advice if the name is that of a container, for a command that takes only apps."""
    app = next((service.app for service in services_named(inventory, name)), "")
    return f"{name} is part of {app}. Name the whole app" if app and app != name else ""


def find_service_with_data(inventory: Inventory, name: str) -> str:
    """Return the name of a service whose backups contain the data of the named app or service.

    That is `name` itself if it has volumes, or if no such service exists. The backup of one service has the volumes of its
    whole group.
    """
    named_services = services_named(inventory, name)
    group = group_of(inventory.services, named_services[0].name).services if named_services else ()
    names_with_volumes = [part.name for part in named_services if has_own_backup(inventory, part)] or [
        other.name for other in group if has_own_backup(inventory, other)
    ]
    return name if name in names_with_volumes else min(names_with_volumes, default=name)
