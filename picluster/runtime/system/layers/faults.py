"""Finds out whether a container's layer is why Podman could not create it. The container stays down either way."""

from __future__ import annotations

import errno
import os
from contextlib import chdir

from picluster.runtime.rules.layer_choice import CURRENT
from picluster.runtime.system.layers.notices import NOT_KEPT, SUSPECTED, note_fault
from picluster.runtime.system.layers.overlay import MERGED, OPTIONS
from picluster.runtime.system.layers.selection import PIN
from picluster.runtime.system.layers.store import begin_layer
from picluster.runtime.system.mounts.folders import remove_tree
from picluster.runtime.system.mounts.kernel import mount_overlay
from picluster.runtime.system.mounts.pins import Pins


def note_mount_fault(name: str) -> None:
    """The layer is blamed only if an empty one can be mounted. Otherwise the storage may be failing."""
    pins = Pins(name)
    if os.path.ismount(pins / MERGED) or not try_mount(pins, f"{pins / PIN}/{CURRENT}"):
        return
    empty = begin_layer(pins / PIN, "none")
    code = try_mount(pins, empty)
    remove_tree(empty)
    if not code:
        note_fault(name, SUSPECTED, "cannot be mounted")
    elif code == errno.EINVAL:
        note_fault(name, NOT_KEPT, "cannot hold an overlay")


def try_mount(pins: Pins, layer: str) -> int:
    """Return the number of the error with which the layer cannot be mounted, or 0."""
    with pins.add_temporary("lower") as lower, pins.add_temporary("probe") as point:
        try:
            with chdir(layer):
                os.makedirs("work", exist_ok=True)
                mount_overlay(point, f"lowerdir={lower},{OPTIONS}")
        except OSError as error:
            return error.errno or errno.EIO
    return 0
