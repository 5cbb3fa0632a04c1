"""Where nodes mount the volumes that a Compose file keeps on a file server.

The place is /mnt/VOLUME. If another app has another export there, the app's key `shares` names a place of its own.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass

from picluster.core.model.containers import is_within
from picluster.inventory.apps import AppSource

SEPARATE_PLACES = "/mnt/picluster"


@dataclass(frozen=True, slots=True)
class Clash:
    """Two apps expect different exports at one place."""

    place: str
    export: str
    other_app: str
    free_place: str


def choose_mount_point(volume: str, shares: Collection[str]) -> str:
    """The result does not depend on the app's name, so that a renamed app keeps its data."""
    separate = (share for share in shares if is_within(share, SEPARATE_PLACES) and posixpath.basename(share) == volume)
    return next(separate, f"/mnt/{volume}")


def find_clashes(app: str, exports: Mapping[str, str], other_apps: Iterable[AppSource]) -> Iterator[Clash]:
    """`exports` are those of the app, by their mount points."""
    taken = [(other.name, other.exports) for other in other_apps]
    for place, export in exports.items():
        if rival := next((name for name, theirs in taken if theirs.get(place, export) != export), None):
            yield Clash(place, export, rival, f"{SEPARATE_PLACES}/{app}/{posixpath.basename(place)}")
