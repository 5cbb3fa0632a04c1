"""Finds and names the files that an app wrote on the Pis before its migration was rolled back."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence

from picluster.apps.moves.listings import Listing
from picluster.core.model.containers import Volume
from picluster.runtime.rules.seed_listing import STORES
from picluster.services.layers.places import LAYER_FOLDERS
from picluster.services.layers.remote.caches import is_cache
from picluster.services.layers.usage import make_printable
from picluster.volumes.install.volume_space import COPIES

MOST_NAMED = 10
OWN_FOLDERS = (".replaced-", ".incoming", f"{STORES}/", f"{LAYER_FOLDERS}/")
LAYER_FILES = re.compile(rf"{LAYER_FOLDERS}/[^/]+/current/files(?=/)")


def find_written_files(folders: Mapping[str, tuple[Listing, Listing]]) -> list[str]:
    """Return the paths in a volume of the files that are new or changed, the newest first, without logs and caches.

    `folders` has each folder of the volume with its files as they came from Docker, and as they are now.
    """
    times_s = {}
    for folder, (before, now) in folders.items():
        for name, entry in now.items():
            path = posixpath.join(folder, name.decode(errors="replace")).strip("/")
            is_same = name in before and (before[name].size, before[name].modified) == (entry.size, entry.modified)
            if entry.size and not is_same and _is_app_data(path, entry.size):
                times_s[path] = float(entry.modified)
    return sorted(times_s, key=lambda path: (-times_s[path], path))


def _is_app_data(path: str, size: int) -> bool:
    """A file in a layer is judged by its path in the container."""
    if layer := LAYER_FILES.match(path):
        return not is_cache(path[layer.end() :], size)
    return not path.startswith(OWN_FOLDERS) and not is_cache(f"/{path}", size)


def describe_written_files(volume: Volume, node: str, paths: Sequence[str], *, is_compared: bool) -> Iterator[str]:
    """Without `is_compared`, the paths also have the files that came from Docker."""
    if not paths:
        return
    count = "1 file was" if len(paths) == 1 else f"{len(paths)} files were"
    if is_compared:
        yield f"! {count} written to {volume.name} on the Pis, and Docker does not have these changes:"
    else:
        yield f"! Docker does not have what was written to {volume.name} on the Pis. The newest files are:"
    yield from (f"    {make_printable(path)}" for path in paths[:MOST_NAMED])
    if is_compared and len(paths) > MOST_NAMED:
        yield f"    and {len(paths) - MOST_NAMED} more"
    place = "in the volume" if volume.mirrored else f"in {COPIES}/{volume.name}/live"
    yield f"  They stay {place} on {node}. The next migration sets them aside: picluster services kept"
