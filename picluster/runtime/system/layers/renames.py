"""Gives a renamed container the folders that have its former name: its layers, and those around its databases.

`picluster up` notes the rename on each node. The folders follow at the next start, on whichever node has the data then.
"""

from __future__ import annotations

import os
import time

from picluster.core.portable.processes import run
from picluster.runtime.system.mounts.folders import find_folder, split_path
from picluster.runtime.system.notes import read_text, say

OTHER_NAMES = "/var/lib/picluster/other-names"
"""For each renamed container, its other names, the latest first. The old name has the new one too, for an undo."""
INVENTORY = "/etc/picluster/cluster.toml"
STOP_S = 60.0


def follow_rename(path: str) -> None:
    """`path` ends with the container's name. Nothing happens if that folder has anything in it."""
    parent_path, name = split_path(path)
    other_names = read_text(f"{OTHER_NAMES}/{name}").split() if name else ()
    if not other_names or not (parent := find_folder(parent_path)):
        return
    with parent:
        if _has_entries(parent / name):
            return
        inventory = read_text(INVENTORY).splitlines()
        for other in other_names:
            if f"[services.{other}]" not in inventory and _has_entries(parent / other):
                _await_stop(other)
                run("mv", "--no-target-directory", parent / other, parent / name)
                parent.sync()
                say(f"{name} has the files that {other} had outside its mounts")
                return


def _has_entries(path: str) -> bool:
    return not os.path.islink(path) and os.path.isdir(path) and bool(os.listdir(path))


def _await_stop(name: str) -> None:
    """The agent stops the old container while it starts the new one."""
    deadline_s = time.monotonic() + STOP_S
    command = ("systemctl", "show", "--value", "--property=ActiveState", f"container-{name}.service")
    while run(*command).strip() in ("active", "activating", "deactivating"):
        if time.monotonic() > deadline_s:
            raise OSError(f"{name} still uses the files that this container takes over")
        time.sleep(0.25)
