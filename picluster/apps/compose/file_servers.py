"""Where nodes mount the volumes that a Compose file keeps on a file server.

The place is /mnt/VOLUME. If another app has another export there, the app's key `shares` names a place of its own.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterable, Iterator, Mapping

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import is_within
from picluster.inventory.apps import AppSource

SEPARATE_PLACES = "/mnt/picluster"


@frozen_dataclass
class MountPointClash:
    """Two apps expect different exports at one place."""

    place: str
    export: str
    other_app: str
    free_place: str


def choose_mount_point(volume: str, shares: Collection[str]) -> str:
    """Return where nodes mount a volume on a file server: /mnt/VOLUME, unless `shares` names a separate place for it.

    The result does not depend on the app's name, so that a renamed app keeps its data.
    """
    separate_places = (
        share for share in shares if is_within(share, SEPARATE_PLACES) and posixpath.basename(share) == volume
    )
    return next(separate_places, f"/mnt/{volume}")


def find_mount_point_clashes(
    app: str, exports: Mapping[str, str], other_apps: Iterable[AppSource]
) -> Iterator[MountPointClash]:
    """Yield each mount point at which another app expects a different share. `exports` are this app's, by mount point."""
    exports_of_apps = [(other.name, other.exports) for other in other_apps]
    for place, export in exports.items():
        if other_app := next(
            (name for name, other_exports in exports_of_apps if other_exports.get(place, export) != export), None
        ):
            yield MountPointClash(place, export, other_app, f"{SEPARATE_PLACES}/{app}/{posixpath.basename(place)}")
