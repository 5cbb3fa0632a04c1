"""Converts what earlier releases have stored of services. Starts during an update load this module, so it stays light."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from picluster.core.model.containers import service_of_unit
from picluster.core.unit_steps import RUNTIME
from picluster.services.updates.items import UNITS, FileItem, Item
from picluster.services.updates.node_paths import release_path

TAG_COMMENT = b"# The digest of its tag was "


def list_older_units(items: Iterable[Item]) -> list[str]:
    """Return the containers whose units in the record of an update are from before 0.9.0, and so cannot start any more."""
    units = (item for item in items if isinstance(item, FileItem) and item.content and RUNTIME.encode() not in item.content)
    return [name for unit in units if (name := service_of_unit(unit.path.removeprefix(f"{UNITS}/")))]


def extract_tag_digest(stored: FileItem, unit: str) -> Iterator[FileItem]:
    """Yield the file with the digest of the image's tag, if the unit is of 0.5.0, and ends with that in a comment."""
    if digest := (stored.content or b"").partition(TAG_COMMENT)[2].strip():
        yield replace(stored, path=release_path(unit), content=digest)
