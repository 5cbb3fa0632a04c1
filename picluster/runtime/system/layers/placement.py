"""Finds the place of a container's layers.

They stay on the card while its volume cannot hold them, as on exFAT, NFS and SMB.

A renamed container gets the folders that have its former name: its layers, and those around its databases. `picluster up`
notes the rename on each node. The folders follow at the next start, on whichever node has the data then.
"""

from __future__ import annotations

import ctypes
import errno
import os
import sys
import time
from pathlib import Path

from picluster.core.portable.processes import run
from picluster.core.system.network.namespaces import call_libc
from picluster.runtime.layer_places import ON_CARD, SET_ASIDE
from picluster.runtime.places import INSIDE
from picluster.runtime.rules.layer_choice import CURRENT
from picluster.runtime.system.layers.overlay import try_mount
from picluster.runtime.system.layers.selection import begin_layer, copy_layer, has_files, set_aside
from picluster.runtime.system.mounts.folders import find_folder, open_folder, read_link, remove_tree, split_path
from picluster.runtime.system.mounts.kernel import bind, forbid_links
from picluster.runtime.system.mounts.pins import Pins
from picluster.runtime.system.notes import read_text, remove_file, say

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


EXT4 = 0xEF53
BTRFS = 0x9123_683E
STATFS_BYTES = 256
UNSUPPORTED = (errno.EPERM, errno.EOPNOTSUPP, errno.ENOSYS, errno.EINVAL)
"""The errors of a file system that has no links or modes, or that the kernel refuses as an upper directory."""


def place_layers(name: str, pins: Pins, folder: str) -> str:
    """Return the folder for the container's layers: `folder`, which is in its volume, or else one on the card.

    Once the volume can hold them, `open_layers` moves the current layer there.
    """
    card = f"{SET_ASIDE}{INSIDE}{name}"
    if folder in ("", card):
        return folder
    with open_folder(folder) as opened:
        if _read_file_system_type(opened.path) not in (EXT4, BTRFS):  # these need no probe, which writes
            with pins.add_temporary("volume") as layers:
                bind(opened.path, layers)
                forbid_links(layers)
                if _needs_card(pins, layers, card):
                    _move_to_card(name, layers, card)
                    return card
    remove_file(f"{card}/{ON_CARD}")
    return folder


def _read_file_system_type(path: str) -> int:
    """Return `f_type` of man 2 statfs, whose size depends on the architecture."""
    answer = ctypes.create_string_buffer(STATFS_BYTES)
    call_libc("statfs64", os.fsencode(path), answer)
    return int.from_bytes(answer.raw[: ctypes.sizeof(ctypes.c_long)], sys.byteorder)


def _needs_card(pins: Pins, layers: str, card: str) -> bool:
    """If the probe fails for another reason, such as a full disk, the layer stays where it is."""
    try:
        code = try_mount(pins, begin_layer(layers, "none"))
    except OSError as error:
        code = error.errno or errno.EIO
    remove_tree(f"{layers}/new")
    return code in UNSUPPORTED or (bool(code) and os.path.exists(f"{card}/{ON_CARD}"))


def _move_to_card(name: str, layers: str, card: str) -> None:
    """The volume keeps no current layer, since that would later be preferred to the card's. It has one after a start by
    0.9.0, a restore, or a move from another file system."""
    os.makedirs(SET_ASIDE, 0o700, exist_ok=True)
    follow_rename(card)
    os.makedirs(card, 0o700, exist_ok=True)
    if not (mark := Path(card, ON_CARD)).exists():
        mark.touch(0o600)
        say(f"the volume of {name} cannot hold its files outside its mounts, so they are kept on this node's card")
    current = f"{layers}/{CURRENT}"
    if not has_files(layers):
        remove_tree(current)
        return
    if not os.path.isdir(f"{card}/{CURRENT}") and (key := read_link(f"{current}/key")):
        copy_layer(current, card, key)
    set_aside(layers, CURRENT)
    say(f"the layer that {name} had in its volume is set aside: picluster services kept")
