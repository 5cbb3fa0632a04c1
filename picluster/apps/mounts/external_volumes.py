"""Finds the external volumes of Compose files whose data the inventory does not account for.

Docker refuses to start without such a volume, since something else has made it. Its files may be anywhere, as on a NAS.
The same goes for a folder of Docker's host that no app writes to.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from picluster.apps.moves.folder_matching import paths_overlap
from picluster.inventory.apps import AppSource, DataFolder, is_host_path


def settle_shared_volumes(apps: Sequence[AppSource]) -> list[AppSource]:
    """Return the apps without `is_unexplained` on the folders that another app creates or explains. An app that is
    migrated brings its data."""
    explained = {
        (folder.origin, folder.volume, folder.path)
        for app in apps
        for folder in app.data
        if app.origin or not folder.is_unexplained
    }

    def settle(folder: DataFolder) -> DataFolder:
        is_explained = (folder.origin, folder.volume, folder.path) in explained
        if folder.is_unexplained and is_host_path(folder.origin):
            is_explained = any(
                volume == folder.volume and paths_overlap(f"/{path}", f"/{folder.path}") for _, volume, path in explained
            )
        return replace(folder, is_unexplained=False) if is_explained else folder

    return [replace(app, data=tuple(map(settle, app.data))) for app in apps]
