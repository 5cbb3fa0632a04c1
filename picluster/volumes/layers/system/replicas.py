"""Looks into a copy of a volume that has only layers. `data` is its top folder. All raise OSError."""

from __future__ import annotations

import os
from pathlib import Path

from picluster.volumes.layers.places import BY_REPLICA, LAYER_FOLDERS, OUTDATED, REASON
from picluster.volumes.layers.system.databases import find_database


def is_dispensable(data: Path) -> bool:
    """Tell whether an app can do without newer data than this: it has nothing but layers, and those have no database."""
    if any(entry.name != LAYER_FOLDERS and not entry.name.startswith(".") for entry in data.iterdir()):
        return False
    return not any(find_database(str(layer / "files")) for layer in _list_current_layers(data))


def mark_outdated(data: Path) -> None:
    for layer in _list_current_layers(data):
        if not os.path.lexists(layer / OUTDATED):
            (layer / OUTDATED).symlink_to(BY_REPLICA)


def has_outdated_layer(data: Path) -> bool:
    """Tell whether the app has gone on without its newest files, and the owner has not deleted the older ones yet."""
    folders = (layer for container in _list_folders(data / LAYER_FOLDERS) for layer in _list_folders(container))
    links = (layer / name for layer in folders for name in (OUTDATED, REASON))
    return any(link.is_symlink() and link.readlink().name == BY_REPLICA for link in links)


def _list_current_layers(data: Path) -> list[Path]:
    containers = _list_folders(data / LAYER_FOLDERS)
    return [layer for container in containers for layer in _list_folders(container) if layer.name == "current"]


def _list_folders(parent: Path) -> list[Path]:
    if parent.is_symlink() or not parent.exists():
        return []
    return [entry for entry in parent.iterdir() if entry.is_dir() and not entry.is_symlink()]
