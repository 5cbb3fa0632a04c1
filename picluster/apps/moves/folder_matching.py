"""Matches the folders on a Docker host with the folders in an app's volume, by the paths at which containers mount them."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import permutations

from picluster.apps.compose.mounts import DATA_IN_SYSTEM, SYSTEM_PATH
from picluster.apps.moves.projects import OldContainer, OldMount, OldProject
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.errors import PiclusterError
from picluster.inventory.apps import AppSource, apps_of, services_named
from picluster.inventory.images.known_images import ImageRole, find_known_image

MovingApps = Sequence[tuple[AppSource, OldProject]]
"""Apps that move together, each with its containers under Docker."""


@dataclass(frozen=True, slots=True, order=True)
class FolderPair:
    """A folder or file on the Docker host, and its counterpart in a volume."""

    folder: str
    """The path within the volume."""
    source: str
    """The path on the Docker host."""
    without: tuple[str, ...] = ()
    """The inner paths that are left out, since they have another source."""


@frozen_dataclass
class ExportCopies:
    """The folders that an export replaces, and what the owner has to know of the others."""

    pairs: dict[Volume, list[FolderPair]]
    notes: list[str]


@frozen_dataclass
class _MatchedMount:
    """A mount of a Docker container, matched with its folder in a volume."""

    volume: Volume
    pair: FolderPair
    is_written: bool

    @property
    def path_on_node(self) -> str:
        return posixpath.normpath(f"{self.volume.path}/{self.pair.folder}")


def paths_overlap(path: str, other: str) -> bool:
    """Return whether the two paths are equal, or one lies within the other."""
    return is_within(path, other) or is_within(other, path)


def list_data_mounts(container: OldContainer) -> list[OldMount]:
    """Return the container's mounts that may hold an app's data.

    This leaves out the system's folders, and all mounts of a tool such as Dockge, which has no use for an app's data.
    """
    if find_known_image(container.image).role is ImageRole.DOCKER_TOOL:
        return []
    mounts = (mount for mount in container.mounts if mount.source)
    return [mount for mount in mounts if not SYSTEM_PATH.fullmatch(mount.source) or DATA_IN_SYSTEM.fullmatch(mount.source)]


def find_parts_with_data(inventory: Inventory, app: AppSource) -> dict[str, Service]:
    """Return the app's services whose data moves, by their names in the Compose file.

    These have a volume, and are not listed in the app's key `without`.
    """
    services = {service.name: service for service in services_named(inventory, app.name) if service.mounted_volumes}
    return {part: services[name] for part, name in app.parts.items() if name in services and part not in app.without}


def choose_copies(
    inventory: Inventory, moving: MovingApps, real_paths: Mapping[str, str], exported: Collection[str] = ()
) -> dict[Volume, list[FolderPair]]:
    """Return the folders to copy from Docker into each volume when these apps move in. Raises PiclusterError.

    Each folder comes once, outer ones first, unless another app on the Pis already has it. `exported` names the apps whose
    marks say that Docker has their newest data. `real_paths` maps the host's paths to those with symbolic links resolved,
    which are used in their place.
    """
    matches = _match_apps(inventory, moving, real_paths)
    paths_in_use = _list_paths_in_use(inventory, moving)
    for path, app in paths_in_use:
        if app in exported and (
            shared_sources := [match.pair.source for match in matches if paths_overlap(path, match.path_on_node)]
        ):
            raise PiclusterError(
                f"{app} also uses {shared_sources[0]}, but would stay with Docker. Set the from key in [apps.{app}] too"
            )
    missing_on_pis = [match for match in matches if not any(is_within(match.path_on_node, path) for path, _ in paths_in_use)]
    for match in missing_on_pis:
        if users := [app for path, app in paths_in_use if is_within(path, match.path_on_node)]:
            problem = f"the copy of {match.pair.source} would replace data that {users[0]} has on the Pis"
            raise PiclusterError(f"{problem}. Export {users[0]} first, and migrate both together")
    return _group_pairs_by_volume(missing_on_pis, matches)


def choose_export_copies(
    inventory: Inventory,
    moving: MovingApps,
    projects: Sequence[OldProject],
    real_paths: Mapping[str, str],
    filled: Collection[str],
) -> ExportCopies:
    """Return the folders that an export copies to Docker: those that the apps write, and those that the host lacks.

    `projects` are all projects on the host, and `filled` are the sources that are not empty there. Raises PiclusterError if
    another app or container would lose data. `real_paths` maps the host's paths to those with symbolic links resolved, which
    are used in their place.
    """
    matches = _match_apps(inventory, moving, real_paths)
    for path, app in _list_paths_in_use(inventory, moving):
        if shared_sources := [match.pair.source for match in matches if paths_overlap(path, match.path_on_node)]:
            raise PiclusterError(
                f"{app} also uses {shared_sources[0]}, but would stay on the Pis. Export it in the same command"
            )
    pairs = _group_pairs_by_volume(
        [match for match in matches if match.is_written or match.pair.source not in filled], matches
    )
    replaced_sources = [pair.source for volume_pairs in pairs.values() for pair in volume_pairs]
    for inner, outer in permutations(replaced_sources, 2):
        if is_within(inner, outer):
            raise PiclusterError(
                f"the Pis have two versions of {inner}. Give one of them a different path in its Compose file"
            )
    untouched_sources = {
        match.pair.source
        for match in matches
        if not any(paths_overlap(match.pair.source, path) for path in replaced_sources)
    }
    notes = [f"{source} is mounted read-only, so it is not replaced" for source in sorted(untouched_sources)]
    project_folders = [real_paths.get(project.folder, project.folder) for _, project in moving]
    for container in (container for project in projects for container in project.containers if container.is_running):
        for mount in list_data_mounts(container):
            source = real_paths.get(mount.source, mount.source)
            is_around_app = (
                any(folder.startswith(f"{source}/") for folder in project_folders) and source not in replaced_sources
            )
            if mount.is_written and not is_around_app and any(paths_overlap(source, path) for path in replaced_sources):
                problem = f"{container.name} also writes to {source}, and the files from the Pis would replace its own"
                raise PiclusterError(f"{problem}. Run docker stop {container.name} there first; its files will be kept")
            if any(is_within(source, path) for path in replaced_sources):
                notes.append(f"! {container.name} may see the old {source} until you run docker restart {container.name}")
    return ExportCopies(pairs, notes)


def _list_paths_in_use(inventory: Inventory, moving: MovingApps) -> list[tuple[str, str]]:
    """Return (path, app name) for each path in a volume that is mounted by an app or service that stays on the Pis."""
    ignored_apps = {app.name for app, _ in moving} | {app.name for app in apps_of(inventory).values() if app.origin}
    users = []
    for service in (service for service in inventory.services if service.app not in ignored_apps):
        for volume in service.volumes:
            paths = [mount.source for mount in service.container.mounts] if service.container else [volume.path]
            users += [(path, service.app_name) for path in paths if is_within(path, volume.path)]
    return users


def _match_apps(inventory: Inventory, moving: MovingApps, real_paths: Mapping[str, str]) -> list[_MatchedMount]:
    """Match each mount of the apps' Docker containers with its folder in a volume.

    Raises PiclusterError if a container is missing, or if two sources would become one folder. `real_paths` maps the host's
    paths to those with symbolic links resolved, which are used in their place.
    """
    matches: list[_MatchedMount] = []
    for app, project in moving:
        for part, service in find_parts_with_data(inventory, app).items():
            if (container := project.container_of(part)) is None:
                fix = f'Run docker compose create there. If it has no data, set without = ["{part}"] in [apps.{app.name}]'
                raise PiclusterError(f"Docker has no container for {part}, so its data cannot be located. {fix}")
            matches += _match_mounts(service, container, real_paths)
    sources: dict[str, str] = {}
    for match in matches:
        if (first_source := sources.setdefault(match.path_on_node, match.pair.source)) != match.pair.source:
            problem = f"{match.pair.source} and {first_source} would both become its folder {match.pair.folder}"
            raise PiclusterError(f"{problem}. Run docker compose up -d there, with the same Compose file")
    return matches


def _match_mounts(service: Service, container: OldContainer, real_paths: Mapping[str, str]) -> Iterator[_MatchedMount]:
    """Yield each mount of a Docker container that belongs into one of the service's volumes, with its folder there.

    Docker keeps a VOLUME of the image apart, even if it lies within a mount. Raises PiclusterError for data that is mounted
    only while the container runs. `real_paths` maps the host's paths to those with symbolic links resolved, which are used
    in their place.
    """
    mounts = service.container.mounts if service.container else ()
    for docker_mount in container.mounts:
        enclosing_mounts = [
            pi_mount
            for pi_mount in mounts
            if pi_mount.target == docker_mount.target
            or (docker_mount.is_volume and is_within(docker_mount.target, pi_mount.target))
        ]
        mount = max(enclosing_mounts, key=lambda pi_mount: len(pi_mount.target), default=None)
        volume = mount and next((volume for volume in service.volumes if is_within(mount.source, volume.path)), None)
        if not mount or not volume:
            continue
        if docker_mount.mounted_from:
            problem = (
                f"Docker mounts {docker_mount.target} of {container.name} from {docker_mount.mounted_from} only while "
                "the container is running"
            )
            fix = "Mount it on that machine, specify the folder in both Compose files, and run docker compose up -d there"
            raise PiclusterError(f"{problem}, so its data cannot be copied. {fix}")
        folder = (mount.source + docker_mount.target.removeprefix(mount.target)).removeprefix(volume.path).strip("/")
        source = posixpath.normpath(real_paths.get(docker_mount.source, docker_mount.source))
        yield _MatchedMount(volume, FolderPair(folder, source), is_written=not mount.read_only)


def _group_pairs_by_volume(
    chosen: Sequence[_MatchedMount], matches: Sequence[_MatchedMount]
) -> dict[Volume, list[FolderPair]]:
    """Return the chosen folders by volume, without those that the copy of an outer folder includes.

    An inner folder with another source is left out of the outer one. Raises PiclusterError if a volume has no copies.
    """
    pairs_by_volume: dict[Volume, list[FolderPair]] = {}
    for match in sorted(chosen, key=lambda match: match.pair):
        if not match.volume.is_copied:
            problem = f"{match.pair.source} belongs to the volume {match.volume.name}, which is not replicated"
            raise PiclusterError(f'{problem}. Set keep = "60 s" on it and run picluster up first')
        pairs = pairs_by_volume.setdefault(match.volume, [])
        if not any(_includes(outer, match.pair) for outer in pairs):
            volume_pairs = [other.pair for other in matches if other.volume == match.volume]
            paths = {_find_inner_path(match.pair, other) for other in volume_pairs if not _includes(match.pair, other)}
            pairs.append(replace(match.pair, without=tuple(sorted(filter(None, paths)))))
    return pairs_by_volume


def _find_inner_path(outer: FolderPair, inner: FolderPair) -> str | None:
    """Return the path of `inner` relative to `outer` in the volume, or None if it does not lie within `outer`."""
    return inner.folder.removeprefix(outer.folder).strip("/") if is_within(f"/{inner.folder}", f"/{outer.folder}") else None


def _includes(outer: FolderPair, inner: FolderPair) -> bool:
    """Return whether copying `outer` also copies `inner`, which lies at the same relative path on both machines."""
    path = _find_inner_path(outer, inner)
    if path is None or any(is_within(path, skipped) for skipped in outer.without):
        return False
    return inner.source == posixpath.normpath(f"{outer.source}/{path}")
