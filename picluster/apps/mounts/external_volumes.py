"""Finds the external volumes of Compose files whose data the inventory does not account for.

Docker refuses to start without such a volume, since something else has made it. Its files may be anywhere, as on a NAS.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from picluster.inventory.apps import AppSource, DataFolder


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
        return replace(folder, is_unexplained=False) if (folder.origin, folder.volume, folder.path) in explained else folder

    return [replace(app, data=tuple(map(settle, app.data))) for app in apps]
