"""Keeps the layer of a container in `[services]` from being worse for it than the files of its image.

Its image need not have been made for a kept layer. So it starts without one with which it keeps failing, and it never
gets one that is older than its data.
"""

from __future__ import annotations

import errno
import os

from picluster.core.portable.atomic import write_atomically
from picluster.runtime.layer_places import FRESH_REQUESTS, LAST_NODE
from picluster.runtime.places import FAILED_STARTS
from picluster.runtime.rules.layer_choice import CURRENT, is_layer_skipped
from picluster.runtime.system.layers.selection import set_aside
from picluster.runtime.system.mounts.folders import remove_tree
from picluster.runtime.system.notes import read_text, say
from picluster.runtime.system.programs import report_failure
from picluster.runtime.unit_settings import UnitSettings


def count_start(name: str, settings: UnitSettings) -> bool:
    """Tell whether this start leaves the layer alone. It counts as failed until the container's end shows otherwise.

    The failures of another version do not count, so an undone update gets its layer back.
    """
    version = f"{settings.image} {settings.layer}"
    counted_version, _, count = read_text(FAILED_STARTS.format(name)).rpartition(" ")
    failed_starts = int(count) if counted_version == version else 0
    # The layer's digest could confirm a guess at a private value.
    write_atomically(FAILED_STARTS.format(name), f"{version} {failed_starts + 1}".encode(), 0o600)
    return is_layer_skipped(failed_starts) and not os.path.exists(f"{FRESH_REQUESTS}/{name}")


def set_outdated_layer_aside(name: str, layers: str, volume: str) -> None:
    """For a layer on the card: replace it if another node has started the container on this replicated volume since."""
    attribute = LAST_NODE.format(name)
    this_node = os.fsencode(os.uname().nodename)
    try:
        last_node = os.getxattr(volume, attribute)
    except OSError as error:
        if error.errno not in (errno.ENODATA, errno.EOPNOTSUPP):
            raise
        last_node = b""
    if last_node == this_node:
        return
    if last_node and _has_content(f"{layers}/{CURRENT}/files"):
        set_aside(layers, CURRENT)
        say(f"{name} has run on another Pi, so its earlier files outside its mounts are set aside: picluster services kept")
    elif last_node:
        remove_tree(f"{layers}/{CURRENT}")
    with report_failure(f"its volume cannot record that {name} runs here"):  # it may be full
        os.setxattr(volume, attribute, this_node)


def _has_content(files: str) -> bool:
    """Each mount leaves an empty file or folder in the layer."""
    return any(os.lstat(f"{folder}/{name}").st_size for folder, _, names in os.walk(files) for name in names)
