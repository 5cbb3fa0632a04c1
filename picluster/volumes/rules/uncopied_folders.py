"""A volume without copies is a folder. It has a mark, and all nodes note that it has had data.

So a node with a new card, or without its disk, knows that an empty folder is not that volume.
`picluster.volumes.remote.folders` reads and writes both.
"""

from __future__ import annotations

from collections.abc import Iterable

from picluster.core.model.containers import Volume, is_within
from picluster.core.model.services import Service
from picluster.volumes.rules.admission import Need, Source, Unknown
from picluster.volumes.rules.data_marks import DataStamp, Folder, FolderNeed

UNMARKED = "unmarked"
DISK_MOUNT_PARENTS = ("/mnt", "/media")


def build_folder_source(node: str, path: str, folder: Folder, need: FolderNeed | None) -> Source:
    """Describe a folder as a source for `admit`: with data, empty, or unknown since the expected disk is not there.

    A mark on another file system than before may be that of a disk which was given up.
    """
    if need is None or need.identity == f"on:{folder.mount}" or (folder.identity and need.mount in ("", folder.mount)):
        return Source(node, DataStamp(folder.identity, folder.position, replaced=folder.replaced))
    if need.mount not in ("", "/", folder.mount):
        return Source(node, Unknown(f"no disk is mounted at {need.mount} on {node}"))
    if folder.is_filled:
        return Source(node, DataStamp(UNMARKED))
    if need.mount == "/" and folder.mount != "/":
        return Source(node, Unknown(f"a disk is mounted at {folder.mount} on {node}, hiding the original folder"))
    if not need.mount and folder.mount == "/" and any(is_within(path, parent) for parent in DISK_MOUNT_PARENTS):
        return Source(node, Unknown(f"no disk is mounted for {path} on {node}"))
    return Source(node, None)


def build_folder_need(node: str, folder: Folder, need: FolderNeed | None) -> Need | None:
    """Return what `admit` has to require of a folder, or None if the folder never had data.

    Any mark meets a need without an identity. Files without a mark do not: a package may have brought them.
    """
    if need is None:
        return None
    return Need(need.identity or ("" if folder.identity or not folder.is_filled else "marked"), (node,), need.floor)


def list_uncopied_volumes(services: Iterable[Service], node: str) -> list[Volume]:
    """Return the services' volumes on this node that are not copied. A folder within a copied volume counts as copied."""
    volumes = dict.fromkeys(volume for service in services for volume in service.volumes if node in volume.nodes)
    copied_paths = [volume.path for volume in volumes if volume.is_copied]
    return [volume for volume in volumes if not any(is_within(volume.path, path) for path in copied_paths)]
