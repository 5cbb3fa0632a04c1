"""Writes what a node notes for later runs of `up`, and for the day on which another node gets a new card."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.manifest import ensure_state_directory
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.places import (
    APPLIED_SETTINGS_FILE,
    NEW_VOLUMES_FOLDER,
    OTHER_NAMES_FOLDER,
    REMOVED_VOLUMES_FILE,
    UNDONE_UPDATES_FILE,
    Document,
    read_json_note,
    write_json_note,
)
from picluster.provision.remote.steps.files import put_file
from picluster.volumes.remote.earlier_images import inherit_earlier_images, record_earlier_images
from picluster.volumes.remote.folders import claim_folder, store_needs
from picluster.volumes.rules.data_marks import FolderNeed


def record_removed_volumes(
    node: Node, who: str, volumes: Mapping[str, Document], returned: Sequence[str], containers: Mapping[str, Sequence[str]]
) -> None:
    """Note the volumes that have left the inventory, and forget those that are back.

    `containers` has the services that used each volume. What else they have on a node is deleted with it.
    """
    with lock_node(node, who):
        noted = {name: volume for name, volume in read_json_note(node, REMOVED_VOLUMES_FILE).items() if name not in returned}
        for name, volume in volumes.items():
            noted[name] = {**volume, "containers": containers[name]}
        write_json_note(node, REMOVED_VOLUMES_FILE, noted)


def record_new_volumes(node: Node, who: str, names: Sequence[str]) -> None:
    """Replace the list of the volumes that wait for their first start, which has an empty file for each."""
    with lock_node(node, who):
        folder = ensure_state_directory(node, NEW_VOLUMES_FOLDER)
        for file in [file for file in folder.iterdir() if file.name not in names]:
            file.unlink()
        for name in names:
            put_file(folder / name, b"", 0o644)


def record_renames(node: Node, who: str, old_names: Mapping[str, str]) -> None:
    """Note the old name of each renamed container by its new one, so that its layer follows."""
    with lock_node(node, who):
        folder = ensure_state_directory(node, OTHER_NAMES_FOLDER)
        for new, old in old_names.items():
            earlier = node.read_text(f"{STATE}/{OTHER_NAMES_FOLDER}/{old}").split()
            for name, other in ((new, old), (old, new)):
                others = (one for one in dict.fromkeys((other, *earlier)) if one != name)
                put_file(folder / name, "".join(f"{one}\n" for one in others).encode(), 0o644)


def record_undone_sections(node: Node, who: str, sections: Mapping[str, Sequence[str]]) -> None:
    """Note the updates that were taken back, so that a new card gets the version that runs."""
    with lock_node(node, who):
        write_json_note(node, UNDONE_UPDATES_FILE, sections)


def record_applied_settings(node: Node, who: str, settings: Document) -> None:
    """Note what this run installs, so that another copy of the inventory does not undo it."""
    with lock_node(node, who, needs_folders=False):
        write_json_note(node, APPLIED_SETTINGS_FILE, settings)


def record_needs(
    node: Node,
    who: str,
    *,
    own: Mapping[str, FolderNeed],
    others: Mapping[str, Mapping[str, FolderNeed]],
    paths: Sequence[str],
    claim: Sequence[str],
    earlier_images: Sequence[str],
    renamed: Mapping[str, str],
) -> None:
    """Note which folders have had data and which images are earlier ones, and mark the folders in `claim`."""
    with lock_node(node, who):
        store_needs(node, own, others, paths)
        record_earlier_images(node, earlier_images)
        inherit_earlier_images(node, renamed)
        for path in claim:
            claim_folder(node, path)


def give_up_folders(node: Node, who: str, paths: Sequence[str]) -> None:
    """Make the present content of the folders the volumes' data, since the owner has given up what they had before."""
    with lock_node(node, who):
        for path in paths:
            claim_folder(node, path, anew=True)
