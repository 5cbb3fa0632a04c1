"""Opens, creates and sets aside a container's layers, and makes the right one `current`.

`layers` is always the open folder of a container's layers.
"""

from __future__ import annotations

import errno
import os
import time
from collections.abc import Sequence
from itertools import count
from pathlib import Path

from picluster.core.portable.atomic import replace_link
from picluster.core.portable.processes import run
from picluster.runtime.layer_places import ASIDE_PREFIX, ASIDE_TIME, FRESH_REQUESTS, ON_CARD, SET_ASIDE, TRIAL
from picluster.runtime.places import INSIDE
from picluster.runtime.rules.layer_choice import (
    ANY_SETTINGS,
    CURRENT,
    FOREIGN_PREFIX,
    LayerKey,
    digest_settings,
    is_layer_for,
    plan_layer_change,
)
from picluster.runtime.system.layers.notices import SUSPECTED, note_fault, note_layer_state
from picluster.runtime.system.mounts.first_files import NewContainer
from picluster.runtime.system.mounts.folders import find_folder, open_folder, read_link, remove_tree
from picluster.runtime.system.mounts.kernel import forbid_links
from picluster.runtime.system.mounts.pins import Pins
from picluster.runtime.system.notes import remove_file, say
from picluster.runtime.unit_settings import Layer


def locate_layers(name: str, layer: Layer | None) -> str:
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


def _replace_layer(layers: str) -> None:
    """Set the current layer aside, and put an empty one in its place."""
    draft = begin_layer(layers, read_link(f"{layers}/{CURRENT}/key"))
    set_aside(layers, CURRENT)
    os.rename(draft, f"{layers}/{CURRENT}")
    with open_folder(layers) as folder:
        folder.sync()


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


MANAGED = "managed"
PIN = "layers"
FULL = (errno.ENOSPC, errno.EDQUOT)
FITTING_SHARE = 0.9


def read_architecture() -> str:
    return run("dpkg", "--print-architecture").strip()


def open_layers(container: NewContainer, folder: str) -> None:
    """Pin the folder of the container's layers, so that no symbolic link in it is followed. It is empty if none is kept."""
    if not (managed := Path(SET_ASIDE, container.name, MANAGED)).exists():
        os.makedirs(SET_ASIDE, 0o700, exist_ok=True)
        managed.parent.mkdir(0o700, exist_ok=True)
        managed.touch(0o600)
    if folder:
        with open_folder(folder):
            container.pins.pin(folder, PIN)
        forbid_links(layers := container.pins / PIN)
        end_trial(layers)
        if not os.path.isdir(f"{layers}/{CURRENT}"):
            _adopt_local_layer(container.name, layers)


def _adopt_local_layer(name: str, layers: str) -> None:
    """Move the layer that the container has had on this node alone into the volume.

    Raises OSError if it does not fit, unless the owner has asked for a fresh layer. It then stays on the card.
    """
    earlier = f"{SET_ASIDE}/{name}/{CURRENT}"
    if not os.path.isdir(earlier):
        return
    key = f"{os.readlink(f'{earlier}/key').rpartition(' ')[0]} {ANY_SETTINGS}"
    try:
        copy_layer(earlier, layers, key)
    except OSError as error:
        remove_tree(f"{layers}/new")
        if error.errno not in FULL:
            raise
        if not os.path.exists(f"{FRESH_REQUESTS}/{name}"):
            note_fault(name, SUSPECTED, "do not fit into its volume")
            raise OSError(f"the files of {name} do not fit into its volume. Raise its size") from error
        set_aside(f"{SET_ASIDE}/{name}", CURRENT)
        say(f"the files that {name} had outside its mounts stay on this node's card. See picluster services kept")
        return
    remove_tree(earlier)
    say(f"the files that {name} had outside its mounts are in its volume from now on")


def copy_layer(earlier: str, layers: str, key: str) -> None:
    """A layer that would leave the mounts no room does not fit."""
    space = os.statvfs(layers)
    needed_bytes = int(run("du", "--summarize", "--block-size=1", earlier).split()[0])
    if needed_bytes > FITTING_SHARE * space.f_bavail * space.f_frsize:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    draft = begin_layer(layers, key)
    try:
        run("cp", "--archive", "--no-target-directory", f"{earlier}/files", f"{draft}/files")
    except OSError as error:
        raise OSError(errno.ENOSPC if os.strerror(errno.ENOSPC) in str(error) else errno.EIO, str(error)) from error
    os.rename(draft, f"{layers}/{CURRENT}")
    with open_folder(layers) as folder:
        folder.sync()


def select_layer(container: NewContainer, digest: str, environment_files: Sequence[str]) -> None:
    """Make `current` the layer of this image and these settings."""
    settings = digest_settings(digest, os.environb, (Path(file).read_bytes() for file in environment_files))
    layers = container.pins / PIN
    current = f"{layers}/{CURRENT}"
    current_key = read_link(f"{current}/key")
    if is_layer_for(current_key, container.image, settings):
        return
    key = LayerKey(read_architecture(), container.image, settings)
    change = plan_layer_change(current_key, [name for name in os.listdir(layers) if os.path.isdir(f"{layers}/{name}")], key)
    for name in change.deleted:
        remove_tree(f"{layers}/{name}")
    if change.set_aside_as:
        run("mv", "--no-target-directory", "--backup=numbered", current, f"{layers}/{change.set_aside_as}")
    if change.set_aside_as.startswith(FOREIGN_PREFIX):
        say(f"{container.name} has another image here, so its earlier files are set aside: picluster services kept")
    if change.restored:
        os.rename(f"{layers}/{change.restored}", current)
        replace_link(f"{current}/key", str(key))
    else:
        os.rename(begin_layer(layers, str(key)), current)


def follow_request(name: str, *, has_layer: bool) -> None:
    """Give the container a fresh layer if the owner has asked for one. Nothing else replaces the selected layer."""
    layers = Pins(name) / PIN
    if os.path.exists(request := f"{FRESH_REQUESTS}/{name}"):
        if has_layer and has_files(layers):
            _replace_layer(layers)
            say(f"{name} starts on a fresh layer. Its earlier one is set aside: picluster services kept")
        remove_file(request)
    note_layer_state(name, layers, is_on_card=has_layer and os.path.exists(f"{SET_ASIDE}/{name}/{ON_CARD}"))
