"""Decides which databases keep running while the other containers of their group get a new version.

The data for an undo is then a snapshot of the running database: the state after a power cut at one instant, as in every
takeover. That has all committed writes only if the program is a database, and if one snapshot covers all of its files. A
store such as Redis saves its memory when it stops, so it is stopped.
"""

from __future__ import annotations

from collections.abc import Collection

from picluster.core.model.services import Service
from picluster.inventory.images.known_images import ImageRole, find_known_image


def is_database(service: Service) -> bool:
    """An image that is merely named like a known database does not count."""
    return service.container is not None and find_known_image(service.container.image).role is ImageRole.DATABASE


def find_reason_to_stop(database: Service, restarted: Collection[str]) -> str:
    """Return why the database has to restart with these services, or an empty string if it can keep running."""
    if needed := [name for name in database.after if name in restarted]:
        return f"it needs {' and '.join(needed)}"
    if len(database.volumes) != 1 or not database.mounted_volumes or not database.volumes[0].copy_s:
        return "its data can be saved while it runs only if all of it is in one volume with snapshot copies"
    return ""
