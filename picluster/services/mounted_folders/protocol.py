"""What the controller and the programs for mounted folders tell each other. Each value is a line of JSON.

The programs are sent along, so both ends have the same version. Named tuples spare them the time to load dataclasses.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple


class FolderOrder(NamedTuple):
    """Asks for the `FolderStatus`, after an upload if there is one."""

    volume: str
    is_copied: bool
    path: str
    archive: str
    archive_digest: str
    listing: str
    """If this is empty, the answer says nothing of the merge."""
    upload: Sequence[tuple[str, float]] | None
    """The paths of files in the listing, and when they were modified. Their contents follow the order. They and then the
    listing go into the volume's store, and the folder itself stays as it is."""


class FolderStatus(NamedTuple):
    """How a folder on a node relates to one version of the owner's files."""

    is_installed: bool = False
    """Whether the container has that version, so that its next start applies it."""
    is_open: bool = False
    """Whether the volume is in use there. Otherwise nothing more is known."""
    is_applied: bool = False
    hidden: tuple[str, ...] = ()
    held_back: tuple[str, ...] = ()
    """These two are known once it is applied, and the rest until then. See `picluster.runtime.rules.seed_merge.Merge`."""
    is_first: bool = False
    conflicts: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    """The files that have to be uploaded."""
    deleted_bytes: int = 0
    free_bytes: int = 0


class ImageComparison(NamedTuple):
    old_image: str
    new_image: str
    mounts: Mapping[str, str]
    """The source of each target. An empty one is not compared."""
