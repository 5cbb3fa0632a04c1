"""Which folder of Docker's is which folder in an app's volume. Containers tell that, by what they see at a path."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import permutations

from picluster.apps.compose.apps import DOCKER_TOOLS
from picluster.apps.compose.mounts import DATA_IN_SYSTEM, SYSTEM
from picluster.apps.moves.projects import OldContainer, OldMount, OldProject
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.errors import PiclusterError
from picluster.inventory.apps import AppSource, apps_of, services_named
from picluster.inventory.survival import program_of

MovingApps = Sequence[tuple[AppSource, OldProject]]
"""Apps that move together, each with its containers under Docker."""


@dataclass(frozen=True, slots=True, order=True)
class FolderPair:
    """A folder or a file, at its two places."""

    folder: str
    """Its path within the volume."""
    source: str
    """Its path on the machine with Docker."""
    without: tuple[str, ...] = ()
    """Paths within it that have another source."""


@dataclass(frozen=True, slots=True)
class Returns:
    """The folders that an export replaces, and what the owner has to know of the others."""

    pairs: dict[Volume, list[FolderPair]]
    notes: list[str]


@dataclass(frozen=True, slots=True)
class _Match:
    """One mount of one container."""

    volume: Volume
    pair: FolderPair
    is_written: bool

    @property
    def path_on_node(self) -> str:
        return posixpath.normpath(f"{self.volume.path}/{self.pair.folder}")


def overlap(path: str, other: str) -> bool:
    return is_within(path, other) or is_within(other, path)


def list_data_mounts(container: OldContainer) -> list[OldMount]:
    """Leave out the system's folders, and all mounts of a tool such as Dockge, which has no use for an app's data."""
    if program_of(container.image) in DOCKER_TOOLS:
        return []
    mounts = (mount for mount in container.mounts if mount.source)
    return [mount for mount in mounts if not SYSTEM.fullmatch(mount.source) or DATA_IN_SYSTEM.fullmatch(mount.source)]


def parts_with_data(inventory: Inventory, app: AppSource) -> dict[str, Service]:
    """Return the app's services that have a volume, by their names in the Compose file."""
    services = {service.name: service for service in services_named(inventory, app.name) if service.volumes}
    return {part: services[name] for part, name in app.parts.items() if name in services and part not in app.without}


def choose_copies(
    inventory: Inventory, moving: MovingApps, real_paths: Mapping[str, str], exported: Collection[str] = ()
) -> dict[Volume, list[FolderPair]]:
    """Return each folder once, outer ones first, unless another app on the Pis has it. Raises PiclusterError.

    `exported` names the apps whose marks say that Docker has their newest data.
    """
    matches = _match_apps(inventory, moving, real_paths)
    in_use = _list_paths_in_use(inventory, moving)
    for path, app in in_use:
        if app in exported and (shared := [match.pair.source for match in matches if overlap(path, match.path_on_node)]):
            raise PiclusterError(f"{app} uses {shared[0]} too, and would stay with Docker. Write from in [apps.{app}] too")
    lacking = [match for match in matches if not any(is_within(match.path_on_node, path) for path, _ in in_use)]
    for match in lacking:
        if users := [app for path, app in in_use if is_within(path, match.path_on_node)]:
            problem = f"the copy of {match.pair.source} would replace data that {users[0]} has on the Pis"
            raise PiclusterError(f"{problem}. Export {users[0]} first, and move both in together")
    return _join_pairs(lacking, matches)


def choose_returns(
    inventory: Inventory,
    moving: MovingApps,
    projects: Sequence[OldProject],
    real_paths: Mapping[str, str],
    filled: Collection[str],
) -> Returns:
    """Return the folders that these apps write, and those that the machine lacks. Raises PiclusterError.

    `projects` are all of that Docker, and `filled` are the sources that have something.
    """
    matches = _match_apps(inventory, moving, real_paths)
    for path, app in _list_paths_in_use(inventory, moving):
        if shared := [match.pair.source for match in matches if overlap(path, match.path_on_node)]:
            raise PiclusterError(f"{app} uses {shared[0]} too, and would stay on the Pis. Export it in the same command")
    pairs = _join_pairs([match for match in matches if match.is_written or match.pair.source not in filled], matches)
    replaced = [pair.source for volume_pairs in pairs.values() for pair in volume_pairs]
    for inner, outer in permutations(replaced, 2):
        if is_within(inner, outer):
            raise PiclusterError(f"the Pis have two versions of {inner}. Give one of them another path in its Compose file")
    untouched = {match.pair.source for match in matches if not any(overlap(match.pair.source, path) for path in replaced)}
    notes = [f"{source} is only read, so it is not replaced" for source in sorted(untouched)]
    project_folders = [real_paths.get(project.folder, project.folder) for _, project in moving]
    for container in (container for project in projects for container in project.containers if container.is_running):
        for mount in list_data_mounts(container):
            source = real_paths.get(mount.source, mount.source)
            is_around_app = any(folder.startswith(f"{source}/") for folder in project_folders) and source not in replaced
            if mount.is_written and not is_around_app and any(overlap(source, path) for path in replaced):
                problem = f"{container.name} writes to {source} too, and the files of the Pis would replace its own"
                raise PiclusterError(f"{problem}. To have those set aside, run docker stop {container.name} there first")
            if any(is_within(source, path) for path in replaced):
                notes.append(f"! {container.name} may see the old {source} until you run docker restart {container.name}")
    return Returns(pairs, notes)


def _list_paths_in_use(inventory: Inventory, moving: MovingApps) -> list[tuple[str, str]]:
    """Return each path in a volume that another app or service without `from` mounts, with its name."""
    elsewhere = {app.name for app, _ in moving} | {app.name for app in apps_of(inventory).values() if app.origin}
    users = []
    for service in (service for service in inventory.services if service.app not in elsewhere):
        for volume in service.volumes:
            paths = [mount.source for mount in service.container.mounts] if service.container else [volume.path]
            users += [(path, service.app_name) for path in paths if is_within(path, volume.path)]
    return users


def _match_apps(inventory: Inventory, moving: MovingApps, real_paths: Mapping[str, str]) -> list[_Match]:
    matches: list[_Match] = []
    for app, project in moving:
        for part, service in parts_with_data(inventory, app).items():
            if (container := project.container(part)) is None:
                fix = f'Run docker compose create there. If it has no data, write without = ["{part}"] in [apps.{app.name}]'
                raise PiclusterError(f"Docker has no container for {part}, so its data is unknown. {fix}")
            matches += _match_mounts(service, container, real_paths)
    sources: dict[str, str] = {}
    for match in matches:
        if (other := sources.setdefault(match.path_on_node, match.pair.source)) != match.pair.source:
            problem = f"{match.pair.source} and {other} would both become its folder {match.pair.folder}"
            raise PiclusterError(f"{problem}. Run docker compose up -d there, with the same Compose file")
    return matches


def _match_mounts(service: Service, container: OldContainer, real_paths: Mapping[str, str]) -> Iterator[_Match]:
    """Docker keeps a VOLUME of the image apart, even if it lies within a mount."""
    mounts = service.container.mounts if service.container else ()
    for old in container.mounts:
        around = [new for new in mounts if new.target == old.target or (old.is_volume and is_within(old.target, new.target))]
        mount = max(around, key=lambda new: len(new.target), default=None)
        volume = mount and next((volume for volume in service.volumes if is_within(mount.source, volume.path)), None)
        if not mount or not volume:
            continue
        if old.mounted_from:
            problem = f"Docker mounts {old.target} of {container.name} from {old.mounted_from}, and only while that runs"
            fix = "Mount it on that machine, name the folder in both Compose files, and run docker compose up -d there"
            raise PiclusterError(f"{problem}, so its data cannot be copied. {fix}")
        folder = (mount.source + old.target.removeprefix(mount.target)).removeprefix(volume.path).strip("/")
        source = posixpath.normpath(real_paths.get(old.source, old.source))
        yield _Match(volume, FolderPair(folder, source), is_written=not mount.read_only)


def _join_pairs(chosen: Sequence[_Match], matches: Sequence[_Match]) -> dict[Volume, list[FolderPair]]:
    """Drop a pair that an outer one carries. An inner folder with another source is left out of the outer one."""
    joined: dict[Volume, list[FolderPair]] = {}
    for match in sorted(chosen, key=lambda match: match.pair):
        if not match.volume.is_copied:
            problem = f"{match.pair.source} belongs to the volume {match.volume.name}, which has no copies"
            raise PiclusterError(f'{problem}. Give it keep = "60 s", and run picluster up first')
        pairs = joined.setdefault(match.volume, [])
        if not any(_carries(outer, match.pair) for outer in pairs):
            others = [other.pair for other in matches if other.volume == match.volume]
            paths = {_find_inner_path(match.pair, other) for other in others if not _carries(match.pair, other)}
            pairs.append(replace(match.pair, without=tuple(sorted(filter(None, paths)))))
    return joined


def _find_inner_path(outer: FolderPair, inner: FolderPair) -> str | None:
    return inner.folder.removeprefix(outer.folder).strip("/") if is_within(f"/{inner.folder}", f"/{outer.folder}") else None


def _carries(outer: FolderPair, inner: FolderPair) -> bool:
    path = _find_inner_path(outer, inner)
    if path is None or any(is_within(path, skipped) for skipped in outer.without):
        return False
    return inner.source == posixpath.normpath(f"{outer.source}/{path}")
