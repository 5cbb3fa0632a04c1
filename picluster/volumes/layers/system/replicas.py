"""Looks into a copy of a volume that has only layers. `data` is its top folder. All raise OSError."""

from __future__ import annotations

from pathlib import Path

from picluster.volumes.layers.places import BY_REPLICA, LAYER_FOLDERS, OUTDATED, REASON


def has_outdated_layer(data: Path) -> bool:
    """Tell whether 0.9.0 has let the app go on without its newest files, and the older ones are not deleted yet."""
    folders = (layer for container in _list_folders(data / LAYER_FOLDERS) for layer in _list_folders(container))
    links = (layer / name for layer in folders for name in (OUTDATED, REASON))
    return any(link.is_symlink() and link.readlink().name == BY_REPLICA for link in links)


def _list_folders(parent: Path) -> list[Path]:
    if parent.is_symlink() or not parent.exists():
        return []
    return [entry for entry in parent.iterdir() if entry.is_dir() and not entry.is_symlink()]
