"""Opens a container's layers, and makes the right one `current`."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from itertools import count
from pathlib import Path

from picluster.runtime.rules.layer_choice import (
    ANY_SETTINGS,
    CURRENT,
    FOREIGN_PREFIX,
    LayerKey,
    digest_settings,
    is_layer_for,
    plan_layer_change,
)
from picluster.runtime.system.mounts.first_files import NewContainer
from picluster.runtime.system.mounts.folders import open_folder, read_link, remove_tree, replace_link
from picluster.runtime.system.mounts.kernel import forbid_links
from picluster.runtime.system.notes import read_text, remove_file, say
from picluster.runtime.system.programs import run
from picluster.services.layers.places import ASIDE_PREFIX, ASIDE_TIME, BY_OWNER, FRESH_REQUESTS, SET_ASIDE

MANAGED = "managed"
PIN = "layers"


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
        if not os.path.isdir(f"{layers}/{CURRENT}"):
            _adopt_local_layer(container.name, layers)
    else:
        remove_file(f"{FRESH_REQUESTS}/{container.name}")


def _adopt_local_layer(name: str, layers: str) -> None:
    """Move the layer that the container has had on this node alone into the volume."""
    earlier = f"{SET_ASIDE}/{name}/{CURRENT}"
    if not os.path.isdir(earlier):
        return
    draft = begin_layer(layers, f"{os.readlink(f'{earlier}/key').rpartition(' ')[0]} {ANY_SETTINGS}")
    run("cp", "--archive", "--no-target-directory", f"{earlier}/files", f"{draft}/files")
    os.rename(draft, f"{layers}/{CURRENT}")
    with open_folder(layers) as folder:
        folder.sync()
    remove_tree(earlier)
    say(f"the files that {name} had outside its mounts are in its volume from now on")


def begin_layer(layers: str, key: str) -> str:
    """Return the path of an empty layer that is not in use yet. Only root may look into layers, which have secrets and
    setuid programs."""
    os.chmod(layers, 0o700)
    remove_tree(draft := f"{layers}/new")
    os.makedirs(f"{draft}/files")
    os.symlink(key, f"{draft}/key")
    return draft


def select_layer(container: NewContainer, unit_settings: str, podman_words: Sequence[str]) -> None:
    """Make `current` the layer of this image and these settings, or an empty one if that is requested."""
    files = (Path(word.partition("=")[2]) for word in podman_words if word.startswith("--env-file="))
    settings = digest_settings(unit_settings, os.environb, map(Path.read_bytes, files))
    layers = container.pins / PIN
    _follow_key(container, layers, settings)
    if os.path.exists(request := f"{FRESH_REQUESTS}/{container.name}"):
        if name := _start_fresh(layers, read_text(request).strip() or BY_OWNER):
            say(f"{container.name} starts on a fresh layer. Its earlier one is kept as {name}: picluster services kept")
        remove_file(request)


def _start_fresh(layers: str, reason: str) -> str:
    """Return the new name of the current layer, or nothing if that is empty."""
    current = f"{layers}/{CURRENT}"
    if not os.listdir(f"{current}/files"):
        return ""
    first = ASIDE_PREFIX + time.strftime(ASIDE_TIME, time.gmtime())
    names = (first if number == 1 else f"{first}-{number}" for number in count(1))
    name = next(name for name in names if not os.path.lexists(f"{layers}/{name}"))
    draft = begin_layer(layers, read_link(f"{current}/key"))
    replace_link(f"{current}/reason", reason)
    os.rename(current, f"{layers}/{name}")
    os.rename(draft, current)
    with open_folder(layers) as folder:
        folder.sync()
    return name


def _follow_key(container: NewContainer, layers: str, settings: str) -> None:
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
