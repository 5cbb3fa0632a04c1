"""Puts one downloaded file or folder into a volume whose services are stopped."""

from __future__ import annotations

import itertools
import os
import shutil
from pathlib import Path

from picluster.backup.single_path import StoredPath, VolumePath, explain_link
from picluster.errors import BackupError
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import locate_in_volume
from picluster.services.volume_data.remote.kept import INCOMING, Swap, name_replaced_data, swap_in
from picluster.volumes.remote.swap import LONGEST_S


def swap_in_path(place: VolumePath, stored: StoredPath, download: Path) -> str:
    """Move the path from `download`, which stands for the top of the volume, into the volume. Raises BackupError.

    Returns the folder that has what was there before, or "". Missing folders around it come from the download too, so that
    they have their owners.
    """
    check_present_path(place, stored)
    top = Path(place.volume.path)
    path = Path(place.inside[1:])
    outermost = next((folder for folder in reversed(path.parents) if not (top / folder).exists()), path)
    was_present = (top / path).exists()
    name = name_replaced_data([place.inside])
    names = itertools.chain([name], (f"{name}-{number}" for number in itertools.count(2)))
    aside = next(name for name in names if not os.path.lexists(top / name))  # it may be deleted below
    node = Node()
    try:
        incoming = locate_in_volume(top, INCOMING)
        shutil.rmtree(incoming, ignore_errors=True)
        incoming.mkdir(mode=0o700)
        staged = locate_in_volume(download, str(outermost))
        try:
            staged.rename(incoming / "0")
        except OSError:  # it is in another subvolume, with which a copy shares its blocks
            node.commands.run("cp", "--archive", "--reflink=auto", "-T", str(staged), str(incoming / "0"), most_s=LONGEST_S)
        swap_in(node, Swap(str(top), place.volume.is_copied, [f"/{outermost}"], aside))
        if not was_present:
            shutil.rmtree(top / aside)
    except (Failure, OSError) as error:
        shutil.rmtree(top / INCOMING, ignore_errors=True)
        raise BackupError(f"{place.seen} cannot be replaced: {error}") from error
    return str(top / aside) if was_present else ""


def check_present_path(place: VolumePath, stored: StoredPath) -> None:
    """Raise BackupError if the path leads through a link, or if it and the backup differ in what is a folder."""
    top = Path(place.volume.path)
    path = top / place.inside[1:]
    parts = [part for part in (path, *path.parents) if top in part.parents]
    if any(map(os.path.islink, parts)):
        raise explain_link(place, "now")
    for part in filter(os.path.exists, parts):
        is_folder = stored.is_folder or part != path
        if not (part.is_dir() if is_folder else part.is_file()):
            kind = "folder" if is_folder else "file"
            raise BackupError(f"{part.name} is a {kind} in this backup, but is something else now. Rename it first")
