"""Creates layers and sets them aside. `layers` is the open folder of a container's layers."""

from __future__ import annotations

import os
import time
from itertools import count

from picluster.runtime.layer_places import ASIDE_PREFIX, ASIDE_TIME, IN_USE, ON_CARD, SET_ASIDE, TRIAL
from picluster.runtime.places import INSIDE
from picluster.runtime.rules.layer_choice import CURRENT
from picluster.runtime.system.mounts.folders import find_folder, open_folder, read_link, remove_tree
from picluster.runtime.system.notes import remove_file, say
from picluster.runtime.unit_settings import Layer


def locate_layers(name: str, layer: Layer | None) -> str:
    """Return the folder of the container's layers."""
    card = f"{SET_ASIDE}{INSIDE}{name}"
    return layer.folder if layer and layer.folder and not os.path.exists(f"{card}/{ON_CARD}") else card


def begin_layer(layers: str, key: str) -> str:
    """Return the path of an empty layer that is not in use yet. Only root may look into layers, which have secrets and
    setuid programs."""
    os.chmod(layers, 0o700)
    remove_tree(draft := f"{layers}/new")
    os.makedirs(f"{draft}/files")
    os.symlink(key, f"{draft}/key")
    return draft


def has_files(layers: str, layer: str = CURRENT) -> bool:
    if (files := find_folder(f"{layers}{INSIDE}{layer}/files")) is None:
        return False
    with files:
        return not files.is_empty()


def set_aside(layers: str, layer: str) -> None:
    """Give the layer a name under which only the owner deletes it. A Pi without a clock may see the same time twice."""
    first = f"{layers}/{ASIDE_PREFIX}{time.strftime(ASIDE_TIME, time.gmtime())}"
    places = (first if number == 1 else f"{first}-{number}" for number in count(1))
    os.rename(f"{layers}/{layer}", next(place for place in places if not os.path.lexists(place)))


def replace_layer(layers: str) -> None:
    """Set the current layer aside, and put an empty one in its place."""
    draft = begin_layer(layers, read_link(f"{layers}/{CURRENT}/key"))
    set_aside(layers, CURRENT)
    os.rename(draft, f"{layers}/{CURRENT}")
    with open_folder(layers) as folder:
        folder.sync()


def mark_unused(layers: str) -> None:
    """Remove the mark of a start by 0.9.0. A node with that release would take it for a power cut, and might replace the
    layer."""
    if layer := find_folder(f"{layers}/{CURRENT}"):
        with layer:
            remove_file(layer / IN_USE)


def end_trial(layers: str) -> None:
    """Keep both layers of a trial that 0.9.0 has left. Without a current layer, that release had already chosen the
    trial's."""
    if not os.path.lexists(trial := f"{layers}/{TRIAL}"):
        return
    if not os.path.lexists(current := f"{layers}/{CURRENT}"):
        os.rename(trial, current)
    elif has_files(layers, TRIAL):
        set_aside(layers, TRIAL)
        say("what the container has written on a trial layer of picluster 0.9.0 is set aside: picluster services kept")
    else:
        remove_tree(trial)
