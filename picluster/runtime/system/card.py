"""Copes with a card that is full, or that a power cut has damaged."""

from __future__ import annotations

import json
import os
from contextlib import suppress

from picluster.core.portable.processes import run_interactively
from picluster.runtime.places import PYTHON
from picluster.runtime.system.notes import complain, note_path, read_text, remove_file, write_text

STORE = "/var/lib/containers"
STORED_LAYERS = f"{STORE}/storage/overlay"
REPAIRED = "/run/picluster-layer-links"
DAMAGE_REPORT = "/run/picluster-damage.json"


def make_room(unit: str) -> int:
    """Free space after a stop, if Podman lacks the blocks or inodes that it needs. btrfs counts no inodes."""
    if not os.path.isdir(STORE):
        return 0
    space = os.statvfs(STORE)
    if space.f_bavail * space.f_frsize > 8_000_000 and (space.f_ffree > 100 or not space.f_files):
        return 0
    return run_interactively([PYTHON, "-I", "-B", "-m", "picluster.services.card.system.care", unit])


def require_verification() -> int:
    """If the program that verifies the card has left no report, it is damaged itself."""
    if not os.path.exists(DAMAGE_REPORT):
        write_text(note_path("card.damage"), json.dumps([["card-damaged", "picluster's software"]]))
        write_text(DAMAGE_REPORT, json.dumps({"paths": ["/opt/picluster/lib"]}) + "\n")
    return 0


def repair_layer_links() -> None:
    """Once after each boot, restore the short links through which Podman mounts its layers.

    A layer's file `link` has the name. If a power cut has left that file empty, removing the layer deletes the links of all
    layers. Podman's own repair then fails the start if the store has a stray folder, such as one from an interrupted check
    of the file system.
    """
    if os.path.exists(REPAIRED) or not os.path.isdir(STORED_LAYERS):
        return
    for layer in os.listdir(STORED_LAYERS):
        try:
            _repair_layer_link(layer)
        except OSError as error:
            complain(f"the link to Podman's layer {layer} cannot be repaired: {error}")
    write_text(REPAIRED, "")


def _repair_layer_link(layer: str) -> None:
    file = f"{STORED_LAYERS}/{layer}/link"
    if os.path.exists(file) and not os.path.getsize(file):
        remove_file(file)
    elif name := read_text(file).partition("\n")[0].replace("\0", "").strip():
        os.makedirs(f"{STORED_LAYERS}/l", exist_ok=True)
        with suppress(FileExistsError):
            os.symlink(f"../{layer}/diff", f"{STORED_LAYERS}/l/{name}")
