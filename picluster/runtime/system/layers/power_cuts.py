"""Tells whether a layer is one that a rehearsal has failed on: that of a running container, as a power cut leaves it.

A container that has ended has had the chance to remove its pid files, so it tries its own layer first.
"""

from __future__ import annotations

import os
from contextlib import suppress

from picluster.runtime.rules.layer_choice import CURRENT
from picluster.runtime.system.mounts.folders import find_folder, read_link
from picluster.runtime.system.notes import read_text, remove_file
from picluster.services.layers.places import FAILING_LAYERS, IN_USE, TRIAL


def is_known_to_fail(name: str, layers: str) -> bool:
    key = read_text(f"{FAILING_LAYERS}/{name}")
    return bool(key) and key == read_link(f"{layers}/{CURRENT}/key") and os.path.lexists(f"{layers}/{CURRENT}/{IN_USE}")


def mark_in_use(layer: str) -> None:
    with suppress(OSError):  # without the mark, the fresh layer only comes after some failed starts
        os.close(os.open(f"{layer}/{IN_USE}", os.O_CREAT | os.O_NOFOLLOW, 0o600))


def mark_unused(layers: str) -> None:
    for name in (CURRENT, TRIAL):
        if layer := find_folder(f"{layers}/{name}"):
            with layer:
                remove_file(layer / IN_USE)
