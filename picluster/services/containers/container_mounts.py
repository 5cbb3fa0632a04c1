"""The folders and devices that a container sees, and how its folders are prepared at each start.

Every folder is a plain bind mount, whose owner and mode Podman never changes. Podman's own volumes are not used for data:
before version 5.2 the first container on each node gives their top folder to the image's owner, whatever it contains.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from picluster.core.model.containers import LOCAL_DATA, Container, Mount, image_folder, is_within
from picluster.core.model.services import Service

PINS = "/run/picluster-mounts"
INSIDE = "/./"
"""For the step `start`, this separates a volume from a path in it, in which no symbolic link is followed."""


@dataclass(frozen=True, slots=True)
class Mounts:
    """Sources within a volume are written with `INSIDE`."""

    bound: tuple[Mount, ...]
    """All that the container sees, as Podman gets it."""
    filled: tuple[Mount, ...]
    """The folders that get the image's files while they are empty; outer ones first."""
    local: tuple[Mount, ...]
    """Where the image keeps data and the inventory names no volume. Each node has its own folder for it."""
    parts: tuple[Mount, ...]
    """Read-only folders within volumes, which are created if they are missing."""
    pinned: tuple[str, ...]
    """Podman would follow a link in these sources, so it gets mount points below `PINS`, which are numbered from 1."""


def mounts_of(service: Service, container: Container, declared: Sequence[str]) -> Mounts:
    """`declared` are the paths that the image names as VOLUME. Podman would hide each behind an unnamed volume, also inside
    the owner's volume, and delete that at every stop."""
    filled = [mount for mount in container.mounts if not mount.read_only and _is_data(mount.source, service)]
    local: list[Mount] = []
    for path in () if container.image_volume_mode else sorted(set(declared) - container.mount_targets):
        around = [mount for mount in (*container.mounts, *local) if is_within(path, mount.target)]
        outer = max(around, key=lambda mount: len(mount.target), default=None)
        if outer is None or outer.read_only:
            local.append(Mount(f"{LOCAL_DATA}/{service.name}{path}", path))
            filled.append(local[-1])
        elif outer in filled:
            filled.append(Mount(f"{outer.source}/{posixpath.relpath(path, outer.target)}", path))
    whole = {volume.path for volume in service.volumes}
    read = [mount for mount in container.mounts if mount.read_only and mount.source not in whole]
    parts = [mount for mount in read if _is_data(mount.source, service)]
    tops = sorted((*whole, *(mount.source for mount in local)), key=len)
    groups = ((*container.mounts, *local), sorted(filled, key=lambda mount: mount.source), local, parts)
    bound, filled, local, parts = ([_marked(mount, tops) for mount in group] for group in groups)
    pinned = tuple(dict.fromkeys(mount.source for mount in bound if INSIDE in mount.source))
    pins = {source: f"{PINS}/{service.name}/{number}" for number, source in enumerate(pinned, 1)}
    bound = [replace(mount, source=pins.get(mount.source, mount.source)) for mount in bound]
    return Mounts(tuple(bound), tuple(filled), tuple(local), tuple(parts), pinned)


def list_preparations(service: Service, mounts: Mounts, declared: Sequence[str]) -> Iterator[str]:
    """Yield the arguments of the step `start` that prepare the folders."""
    for mount in mounts.filled:
        if service.container and service.container.like_docker and mount.target in declared:
            for earlier in earlier_places(service, mount):
                yield from ("adopt", mount.source, earlier)
    for mount in mounts.filled:
        yield from ("fill", mount.source, mount.target)
    for mount in mounts.parts:
        yield from ("create", mount.source)
    for number, source in enumerate(mounts.pinned, 1):
        yield from ("pin", source, str(number))


def earlier_places(service: Service, mount: Mount) -> Iterator[str]:
    """Where the container of an app may have the data of a VOLUME that this one of `Mounts.filled` has now: in the same
    volume while the Compose file did not mount it, or on the node, as with picluster 0.4.0."""
    top, inside, path = mount.source.partition(INSIDE)
    if inside and not top.startswith(LOCAL_DATA):
        folder = image_folder(service.app_name, service.name, mount.target)
        yield from [f"{top}{INSIDE}{folder}"] if path != folder else []
        yield f"{LOCAL_DATA}/{service.name}{INSIDE}{mount.target[1:]}"


def paths_without_volume(service: str, unit: str) -> list[str]:
    """Return the targets of `Mounts.local` from a unit that an earlier release has written, by rules of its own."""
    return re.findall(rf"--volume={re.escape(f'{LOCAL_DATA}/{service}')}(/[^:]*):", unit.replace(INSIDE, "/"))


def _marked(mount: Mount, tops: Sequence[str]) -> Mount:
    """`tops` are the folders in which containers write, outer ones first."""
    source = posixpath.normpath(mount.source)
    top = next((top for top in tops if is_within(source, top)), source)
    inner = posixpath.relpath(source, top)
    return mount if inner == "." else replace(mount, source=f"{top.rstrip('/')}{INSIDE}{inner}")


def _is_data(path: str, service: Service) -> bool:
    return any(is_within(path, volume.path) for volume in service.volumes)
