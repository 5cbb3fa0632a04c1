"""The folders and devices that a container sees, and how its folders are prepared at each start.

Every folder is a plain bind mount, whose owner and mode Podman never changes. Podman's own volumes are not used for data:
before version 5.2 the first container on each node gives their top folder to the image's owner, whatever it contains.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import DATABASE_FOLDERS, LOCAL_DATA, Container, Mount, image_folder, is_within
from picluster.core.model.services import Service
from picluster.runtime.layer_places import SET_ASIDE
from picluster.runtime.places import INSIDE, PINS
from picluster.runtime.rules.one_off import InstalledUnit
from picluster.runtime.unit_settings import Adoption, FilledFolder, Layer, UnitSettings


@frozen_dataclass
class MountSource:
    """A folder or file of the node that a container gets."""

    top: str
    """The part of the path that no container can change, such as a volume's folder."""
    inner: str = ""
    """The part of its path that containers can change."""

    def __str__(self) -> str:
        """Return the path, with `/./` before the part that containers can change."""
        return f"{self.top.rstrip('/')}{INSIDE}{self.inner}" if self.inner else self.top


@frozen_dataclass
class Mounts:
    """The mounts of a container, and the folders that have to be prepared before it starts."""

    bound: tuple[Mount, ...]
    """All bind mounts of the container, as Podman gets them."""
    filled: tuple[tuple[MountSource, str], ...]
    """The folders that get the image's files while they are empty, each with its path there; outer ones first."""
    local: tuple[Mount, ...]
    """The mounts for paths at which the image keeps data and the inventory names no volume. Each node has its own
    folders."""
    parts: tuple[MountSource, ...]
    """Read-only folders within volumes, which are created if they are missing."""
    pinned: tuple[MountSource, ...]
    """Podman would follow a link in these sources, so it gets mount points below `PINS`, which are numbered from 1."""
    database_logs: tuple[tuple[MountSource, MountSource], ...] = ()
    """Each mount that may be an SQLite database in a single file, with the path of its log, less the suffix."""


def plan_container_mounts(service: Service, container: Container, declared: Sequence[str]) -> Mounts:
    """Return the container's bind mounts, and which of their folders are filled, created or pinned at each start.

    `declared` are the paths that the image names as VOLUME. Podman would hide each behind an unnamed volume, also inside the
    owner's volume, and delete that at every stop.
    """
    filled = [mount for mount in container.mounts if not mount.read_only and _is_in_volume(mount.source, service)]
    local: list[Mount] = []
    for path in () if container.image_volume_mode else sorted(set(declared) - container.mount_targets):
        enclosing = [mount for mount in (*container.mounts, *local) if is_within(path, mount.target)]
        outer = max(enclosing, key=lambda mount: len(mount.target), default=None)
        if outer is None or outer.read_only:
            local.append(Mount(f"{LOCAL_DATA}/{service.name}{path}", path))
            filled.append(local[-1])
        elif outer in filled:
            filled.append(Mount(f"{outer.source}/{posixpath.relpath(path, outer.target)}", path))
    volume_paths = {volume.path for volume in service.volumes}
    read_only_mounts = [mount for mount in container.mounts if mount.read_only and mount.source not in volume_paths]
    parts = [mount for mount in read_only_mounts if _is_in_volume(mount.source, service)]
    writable_roots = sorted((*volume_paths, *(mount.source for mount in local)), key=len)
    bound = (*container.mounts, *local)
    sources = {mount: _split_source(mount.source, writable_roots) for mount in (*bound, *filled)}
    pinned = tuple(dict.fromkeys(sources[mount] for mount in bound if sources[mount].inner))
    pins = {source: f"{PINS}/{service.name}/{number}" for number, source in enumerate(pinned, 1)}
    return Mounts(
        bound=tuple(replace(mount, source=pins.get(sources[mount], mount.source)) for mount in bound),
        filled=tuple((sources[mount], mount.target) for mount in sorted(filled, key=lambda mount: mount.source)),
        local=tuple(local),
        parts=tuple(sources[mount] for mount in parts),
        pinned=pinned,
        database_logs=tuple(_find_database_logs(service, container, {mount: sources[mount] for mount in container.mounts})),
    )


def _find_database_logs(
    service: Service, container: Container, sources: Mapping[Mount, MountSource]
) -> Iterator[tuple[MountSource, MountSource]]:
    """Whether a mount is a file, and has a log, shows on the node."""
    for mount, source in sources.items():
        if mount.read_only or not source.inner:
            continue
        parent, name = posixpath.split(mount.target)
        folder = next((folder for outer, folder in sources.items() if outer.target == parent), None)
        if folder and is_within(folder.inner, DATABASE_FOLDERS) and folder.top == source.top:
            yield source, MountSource(folder.top, f"{folder.inner}/{name}")
        elif service.layer and not any(is_within(parent, outer) for outer in container.mount_targets):
            volume, files = service.locate_layer_files()
            if source.top == volume.path:
                yield source, MountSource(volume.path, files + mount.target)


def add_preparations(settings: UnitSettings, service: Service, mounts: Mounts, declared: Sequence[str]) -> UnitSettings:
    """Return the settings with the layer, and with the work on the mounts' folders. `declared` are the paths that the image
    names as VOLUME; only these adopt data."""
    if layer := service.kept_layer:
        folder = _split_source(layer.path, [volume.path for volume in service.volumes] if layer.volume else [SET_ASIDE])
        moving_paths = (volume.path for volume in service.volumes if volume.name in service.moving_volumes)
        settings = settings._replace(
            layer=Layer(str(folder), layer.settings),
            may_skip_layer=bool(service.address and not service.app),  # a rehearsal's copy has no address
            data_volume="" if layer.volume else next(moving_paths, ""),
        )
    elif service.container and service.container.like_docker:
        settings = settings._replace(layer=Layer("", ""))
    return settings._replace(
        adoptions=[
            Adoption(str(source), str(earlier))
            for source, target in mounts.filled
            if target in declared
            for earlier in _list_earlier_sources(service, source, target)
        ],
        filled_folders=[FilledFolder(str(source), target, _is_database_folder(source)) for source, target in mounts.filled],
        created_folders=list(map(str, mounts.parts)),
        pinned=list(map(str, mounts.pinned)),
    )


def _is_database_folder(source: MountSource) -> bool:
    return is_within(source.inner, DATABASE_FOLDERS) and source.inner.count("/") == 2


def _list_earlier_sources(service: Service, source: MountSource, target: str) -> Iterator[MountSource]:
    """Yield where the container may have had the data of this VOLUME: in the same volume while its Compose file did not
    mount it, or on the node, while no volume covered the path.

    `target` is the VOLUME's path in the container, and `source` its present place. Nothing is yielded unless that is a
    folder inside a volume.
    """
    if source.inner and not source.top.startswith(LOCAL_DATA):
        folder = image_folder(service.app_name, service.name, target)
        if service.app and source.inner != folder:
            yield MountSource(source.top, folder)
        yield MountSource(f"{LOCAL_DATA}/{service.name}", target[1:])


def parse_local_data_paths(service: str, unit: str) -> list[str]:
    """Return the paths in the container whose data stays on one node, from the text of its unit.

    These are the targets of `Mounts.local`. picluster 0.9.0 may have written the unit, by rules of its own.
    """
    settings = InstalledUnit(unit).settings
    sources = (mount.source for mount in (settings.mounts if settings else ()))
    folder = f"{LOCAL_DATA}/{service}"
    return [source.removeprefix(folder) for source in sources if source.startswith(f"{folder}/")]


def _split_source(path: str, writable_roots: Sequence[str]) -> MountSource:
    """Split a path into the folder of `writable_roots` that contains it, and the rest. Any other path stays whole.

    `writable_roots` are the folders in which containers write, outer ones first.
    """
    path = posixpath.normpath(path)
    top = next((top for top in writable_roots if is_within(path, top)), path)
    inner = posixpath.relpath(path, top)
    return MountSource(path) if inner == "." else MountSource(top, inner)


def _is_in_volume(path: str, service: Service) -> bool:
    return any(is_within(path, volume.path) for volume in service.volumes)
