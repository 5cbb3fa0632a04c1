"""Lists the data in a container's layer, the upper folder of an overlay (Documentation/filesystems/overlayfs.rst)."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from picluster.provision.remote.node import Node
from picluster.services.layers.file_kinds import CACHE, is_disposable
from picluster.services.layers.findings import Start, is_data
from picluster.services.layers.places import DISPOSABLE


def read_disposable_paths(node: Node, service: str) -> list[str]:
    """Return the patterns of the paths that the owner has given up."""
    with suppress(FileNotFoundError):
        return list(json.loads(node.locate(f"{DISPOSABLE}/{service}").read_bytes()))
    return []


def list_data(layer: Path, start: Start, disposable: Sequence[str]) -> dict[str, int]:
    """Return the size of each file with data, by its path in the container. No link is followed. Raises OSError."""
    sizes = {}
    folders = [""]
    while folders:
        folder = folders.pop()
        with suppress(FileNotFoundError, NotADirectoryError), os.scandir(f"{layer}{folder}") as entries:
            for entry in entries:
                path = f"{folder}/{entry.name}"
                if is_disposable(path, disposable):
                    continue
                if entry.is_dir(follow_symlinks=False) and not CACHE.match(f"{path}/"):
                    folders.append(path)
                elif entry.is_file(follow_symlinks=False) and (size := _measure_data(entry, path, start)):
                    sizes[path] = size
    return sizes


def _measure_data(entry: os.DirEntry[str], path: str, start: Start) -> int:
    """Return the size of a file, or 0 if it is no data or was deleted just now."""
    with suppress(FileNotFoundError):
        status = entry.stat(follow_symlinks=False)
        if status.st_size and is_data(path, status.st_mtime, status.st_ctime, start):
            return status.st_size
    return 0
