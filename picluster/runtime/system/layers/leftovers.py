"""Removes what can only name a dead process from the layer of a container that has ended.

This works on the layer's own directory, in which no mount of the container appears. No symbolic link is followed.
"""

from __future__ import annotations

import os
import stat

from picluster.runtime.layer_places import REMOVAL
from picluster.runtime.places import INSIDE
from picluster.runtime.rules.layer_choice import CURRENT
from picluster.runtime.rules.leftovers import MOST_BYTES, is_process_number, may_name_process
from picluster.runtime.system.mounts.folders import find_folder
from picluster.runtime.system.notes import say
from picluster.runtime.system.programs import report_failure


def remove_leftovers(name: str, layers: str, cause: str = "has exited before it answered") -> None:
    """`layers` is the path of the container's layers. Each removal is logged, and so is each folder that cannot be read."""
    files = f"{layers}{'/' if INSIDE in layers else INSIDE}{CURRENT}/files"
    pending = [""]
    while pending:
        inner = pending.pop()
        with report_failure(f"the layer of {name} cannot be searched for leftovers"):
            pending += _clean_folder(files, inner, f"{name} {cause}")


def _clean_folder(files: str, inner: str, cause: str) -> list[str]:
    """Return its subfolders. These and `inner` are paths in the container."""
    if (folder := find_folder(files + inner)) is None:
        return []
    subfolders = []
    with folder, os.scandir(folder.path) as entries:
        for entry in entries:
            path = f"{inner}/{entry.name}"
            if entry.is_dir(follow_symlinks=False):
                subfolders.append(path)
            elif _is_leftover(entry, path):
                os.unlink(entry.path)
                say(f"{cause}, so the leftover {path!r}{REMOVAL}")
    return subfolders


def _is_leftover(entry: os.DirEntry[str], path: str) -> bool:
    if not entry.is_file(follow_symlinks=False):
        return stat.S_ISSOCK(entry.stat(follow_symlinks=False).st_mode)
    if not may_name_process(path):
        return False
    with os.fdopen(os.open(entry.path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        return is_process_number(file.read(MOST_BYTES + 1))
