"""Measures the directories in the layers of running containers."""

from __future__ import annotations

import os
import posixpath
import shutil
import time
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.card.containers import StoredContainer, list_containers
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import classify_mounts, list_files, locate_in_volume
from picluster.services.layers.remote.caches import DATABASE, is_cache

SET_ASIDE = "/var/lib/containers/picluster-layers"
START_S = 10.0
"""What a container writes so soon after its start, it writes at each start."""
RECENT_S = 3_600.0
DEPTH = 4


@frozen_dataclass
class DirectoryUsage:
    """The files of a layer in one directory of the container. Deep ones include those below them."""

    path: str
    bytes: int
    recent_bytes: int
    """The size of the files that the container has changed within an hour, after its start."""
    data_bytes: int
    """The size of the files that look like no cache, no log, and no part of each start."""


Usage = dict[str, list[DirectoryUsage]]


@frozen_dataclass
class LocalLayer:
    """The size of a layer that is in no volume yet, and the space at the path of its volume."""

    bytes: int
    used_bytes: int
    free_bytes: int
    is_mounted: bool


def find_layer_on_card(node: Node, name: str) -> Path | None:
    """Return the current layer of a container whose volume cannot hold one."""
    layers = node.locate(f"{SET_ASIDE}/{name}")
    return layers / "current" if (layers / "on-card").exists() else None


def measure_local_layers(node: Node, volumes: Mapping[str, str]) -> dict[str, LocalLayer]:
    """Measure for `picluster upgrade` the files that are still in Podman's layer, or on the card. `volumes` has the path of
    each container's volume."""
    return {name: _measure_local(node, name, volume) for name, volume in volumes.items()}


def _measure_local(node: Node, name: str, volume: str) -> LocalLayer:
    folders = [container.layer for container in list_containers(node) if container.name == name]
    folders.append(node.locate(f"{SET_ASIDE}/{name}/current/files"))
    top = node.locate(volume)
    space = shutil.disk_usage(next(folder for folder in (top, *top.parents) if folder.exists()))
    size = max(sum(status.st_blocks * 512 for _, status in list_files(folder)) for folder in folders)
    return LocalLayer(size, space.used, space.free, bool(classify_mounts(node).get(volume)))


def measure_layers(node: Node, layers: Mapping[str, tuple[str, str]]) -> Usage:
    """`layers` has, for each service, the path of its volume and the folder in it with the layer's files. The answer has
    only the services whose containers run here."""
    usage = {}
    for container in list_containers(node):
        if container.name in layers:
            volume, folder = layers[container.name]
            on_card = find_layer_on_card(node, container.name)
            files = on_card / "files" if on_card else locate_in_volume(node.locate(volume), folder)
            if files.is_dir() and container.configuration.exists():
                usage[container.name] = measure_directories(files, container, time.time())
    return usage


def measure_directories(files: Path, container: StoredContainer, now_s: float) -> list[DirectoryUsage]:
    """Return the usage of each directory of a layer, down to `DEPTH`."""
    started_s = container.configuration.stat().st_mtime
    total, recent, data = Counter[str](), Counter[str](), Counter[str]()
    for path, status in list_files(files):
        name = "/".join(posixpath.dirname(path).split("/")[: DEPTH + 1])
        total[name] += status.st_size
        is_from_start = -1.0 <= status.st_mtime - started_s <= START_S and not DATABASE.fullmatch(path)
        if not is_from_start and not _is_as_in_image(container, path, status):
            if 0 <= now_s - status.st_mtime < RECENT_S:
                recent[name] += status.st_size
            if not is_cache(path, status.st_size):
                data[name] += status.st_size
    return [DirectoryUsage(name, size, recent[name], data[name]) for name, size in total.items()]


def _is_as_in_image(container: StoredContainer, path: str, status: os.stat_result) -> bool:
    """A file that only got another owner is in the layer too."""
    with suppress(OSError):
        original = Path(f"{container.layer.parent}/merged{path}").lstat()
        return (original.st_size, int(original.st_mtime)) == (status.st_size, int(status.st_mtime))
    return False
