"""The request `layer_usage`: measures the directories in the layers of running containers."""

from __future__ import annotations

import os
import posixpath
import shutil
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from picluster.provision.remote.card.containers import StoredContainer, list_containers
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import classify_mounts, list_files, locate_in_volume
from picluster.provision.remote.protocol import ControllerChannel
from picluster.services.layers.remote.caches import DATABASE, is_cache

SET_ASIDE = "/var/lib/containers/picluster-layers"
START_S = 10.0
"""What a container writes so soon after its start, it writes at each start."""
RECENT_S = 3_600.0
DEPTH = 4


def serve(channel: ControllerChannel, node: Node, request: dict[str, Any]) -> None:
    if "local_layers" in request:
        channel.send(
            "layers", usage={name: _measure_local(node, name, path) for name, path in request["local_layers"].items()}
        )
    else:
        channel.send("layers", usage=measure_layers(node, request["layers"]))


def find_layer_on_card(node: Node, name: str) -> Path | None:
    """Return the current layer of a container whose volume cannot hold one."""
    layers = node.locate(f"{SET_ASIDE}/{name}")
    return layers / "current" if (layers / "on-card").exists() else None


def _measure_local(node: Node, name: str, volume: str) -> dict[str, Any]:
    """Measure for `picluster upgrade` the files that are still in Podman's layer, or on the card."""
    folders = [container.layer for container in list_containers(node) if container.name == name]
    folders.append(node.locate(f"{SET_ASIDE}/{name}/current/files"))
    top = node.locate(volume)
    space = shutil.disk_usage(next(folder for folder in (top, *top.parents) if folder.exists()))
    return {
        "bytes": max(sum(status.st_blocks * 512 for _, status in list_files(folder)) for folder in folders),
        "used_bytes": space.used,
        "free_bytes": space.free,
        "is_mounted": bool(classify_mounts(node).get(volume)),
    }


def measure_layers(node: Node, layers: Mapping[str, Sequence[str]]) -> dict[str, list[dict[str, Any]]]:
    """`layers` has, for each service, the path of its volume and the folder in it with the layer's files."""
    usage = {}
    for container in list_containers(node):
        if container.name in layers:
            volume, folder = layers[container.name]
            on_card = find_layer_on_card(node, container.name)
            files = on_card / "files" if on_card else locate_in_volume(node.locate(volume), folder)
            if files.is_dir() and container.configuration.exists():
                usage[container.name] = measure_layer(files, container, time.time())
    return usage


def measure_layer(files: Path, container: StoredContainer, now_s: float) -> list[dict[str, Any]]:
    """Return the fields of `picluster.services.layers.usage.DirectoryUsage` for each directory, down to `DEPTH`."""
    started_s = container.configuration.stat().st_mtime
    directories: dict[str, dict[str, Any]] = {}
    for path, status in list_files(files):
        name = "/".join(posixpath.dirname(path).split("/")[: DEPTH + 1])
        sums = directories.setdefault(name, {"path": name, "bytes": 0, "recent_bytes": 0, "data_bytes": 0})
        sums["bytes"] += status.st_size
        is_from_start = -1.0 <= status.st_mtime - started_s <= START_S and not DATABASE.fullmatch(path)
        if not is_from_start and not _is_as_in_image(container, path, status):
            sums["recent_bytes"] += status.st_size * (0 <= now_s - status.st_mtime < RECENT_S)
            sums["data_bytes"] += status.st_size * (not is_cache(path, status.st_size))
    return list(directories.values())


def _is_as_in_image(container: StoredContainer, path: str, status: os.stat_result) -> bool:
    """A file that only got another owner is in the layer too."""
    with suppress(OSError):
        original = Path(f"{container.layer.parent}/merged{path}").lstat()
        return (original.st_size, int(original.st_mtime)) == (status.st_size, int(status.st_mtime))
    return False
