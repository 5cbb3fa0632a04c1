"""Tells how a seeded folder lies among the other mounts. Pure."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import MOUNTS, Mount, Seed, is_within
from picluster.core.model.services import Service
from picluster.runtime.rules.seed_listing import DATA_NAME


@frozen_dataclass
class SeedLayout:
    inner_mounts: tuple[str, ...] = ()
    """The paths in the folder that other mounts have in the volume."""
    covered: tuple[str, ...] = ()
    """The paths in it whose files the app keeps elsewhere, such as a volume for `node_modules`."""
    is_inner: bool = False
    """Whether it is a writable mount of its own within another mounted folder."""


def find_layouts(services: Sequence[Service], folder: str) -> dict[Seed, SeedLayout]:
    """`folder` is the absolute path of the inventory's folder, with `/`."""
    places = {other: _locate(other, service) for service in services for other in service.seeds}
    sources = {other: posixpath.normpath(posixpath.join(folder, other.source)) for other in places}
    mounts = [service.container.mounts for service in services if service.container]
    written = {mount.source for container in mounts for mount in container if not mount.read_only}
    data = [sources[other] for other in places if places[other] in written and DATA_NAME.search(other.path)]
    layouts = {}
    for seed, place in places.items():
        covered = {*_list_below(sources[seed], *data), *(() if seed.read_only else _find_covered(place, mounts))}
        inner_mounts = set(_list_below(place, *written, *places.values()))
        is_inner = place in written and any(place.startswith(f"{outer}/") for outer in places.values())
        layouts[seed] = SeedLayout(tuple(sorted(inner_mounts)), tuple(sorted(covered - inner_mounts)), is_inner)
    return layouts


def _locate(seed: Seed, service: Service) -> str:
    return next(f"{volume.path}/{seed.path}" for volume in service.volumes if volume.name == seed.volume)


def _list_below(top: str, *paths: str) -> Iterator[str]:
    prefix = f"{top.rstrip('/')}/"
    return (path.removeprefix(prefix) for path in paths if path.startswith(prefix))


def _find_covered(place: str, containers: Sequence[Sequence[Mount]]) -> set[str]:
    """Return the paths of the folder at `place` that no container sees, since it mounts another folder there."""
    views = []
    for mounts in (mounts for mounts in containers if any(mount.source == place for mount in mounts)):
        others = [
            other.target for other in mounts if not (is_within(other.source, place) or is_within(other.source, MOUNTS))
        ]
        views += [set(_list_below(mount.target, *others)) for mount in mounts if mount.source == place]
    return set.intersection(*views) if views else set()
