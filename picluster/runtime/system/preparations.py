"""Carries out the work on a container's layer and folders that its unit lists."""

from __future__ import annotations

import os
from collections.abc import Sequence

from picluster.runtime.layer_places import SET_ASIDE
from picluster.runtime.places import INSIDE
from picluster.runtime.system.layers.from_podman import is_app
from picluster.runtime.system.layers.placement import place_layers
from picluster.runtime.system.layers.renames import follow_rename
from picluster.runtime.system.layers.selection import open_layers, select_layer
from picluster.runtime.system.mounts.databases import renew_folder, widen_commit_log
from picluster.runtime.system.mounts.first_files import NewContainer, adopt_folder, bring_from_layer, fill_folder
from picluster.runtime.system.mounts.folders import find_folder
from picluster.runtime.system.mounts.seed_marks import is_seed_new
from picluster.runtime.system.notes import note_path


def plant_seed(service: str, volume: str, path: str, archive: str) -> int:
    """Bring the owner's files to that path of the volume, unless they are there. Return an exit code."""
    if not is_seed_new(f"{volume}/{path}", archive):
        return 0
    from picluster.runtime.system.mounts import seeds  # noqa: PLC0415  it is slow to import

    return seeds.main(note_path(f"{service}.seeds"), volume, path, archive)


def prepare_files(container: NewContainer, preparations: Sequence[Sequence[str]], podman_words: Sequence[str]) -> bool:
    """Tell whether the container gets a layer."""
    layers = layer_settings = ""
    if is_app(container.name) and not any(kind == "layer" for kind, *_ in preparations):
        preparations = [_name_local_layer(container.name, podman_words), *preparations]
    for preparation in preparations:
        match preparation:
            case "layer", layers, layer_settings:
                follow_rename(layers)
                open_layers(container, place_layers(container.name, container.pins, layers))
            case "adopt", source, earlier:
                adopt_folder(source, earlier)
            case "fill", source, target:
                bring_from_layer(container, source, target)
                fill_folder(container, source, target)
                widen_commit_log(source)
            case "renew", source, target:
                follow_rename(os.path.dirname(source))
                renew_folder(container, source, target)
            case "create", source:
                if folder := find_folder(source, create=True):  # it may be a file
                    folder.close()
                    widen_commit_log(source)
            case "pin", source, number:
                container.pins.pin(source, number)
            case _:
                raise OSError(f"the preparation {preparation[0]} is unknown. Run picluster up with the newest release")
    if layers:
        select_layer(container, layer_settings, podman_words)
    return bool(layers)


def _name_local_layer(name: str, podman_words: Sequence[str]) -> tuple[str, ...]:
    """The unit of an app of 0.7.0 names no layer. Until `up` replaces it, the layer is on this node alone."""
    if any(word.startswith(("--userns=", "--uidmap=")) for word in podman_words):
        return "layer", "", ""
    return "layer", f"{SET_ASIDE}{INSIDE}{name}", "local"
