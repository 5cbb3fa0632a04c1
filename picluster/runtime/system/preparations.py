"""Carries out the work on a container's layer and folders that its unit lists."""

from __future__ import annotations

import os

from picluster.runtime.system.layers.placement import follow_rename, place_layers
from picluster.runtime.system.layers.selection import PIN, open_layers, select_layer
from picluster.runtime.system.layers.standalone import set_outdated_layer_aside
from picluster.runtime.system.mounts.databases import renew_folder, widen_commit_log
from picluster.runtime.system.mounts.first_files import NewContainer, adopt_folder, bring_from_layer, fill_folder
from picluster.runtime.system.mounts.folders import find_folder
from picluster.runtime.system.mounts.seed_marks import is_seed_new
from picluster.runtime.system.notes import note_path
from picluster.runtime.unit_settings import UnitSettings


def plant_seed(service: str, volume: str, path: str, archive: str) -> int:
    """Bring the owner's files to that path of the volume, unless they are there. Return an exit code."""
    if not is_seed_new(f"{volume}/{path}", archive):
        return 0
    from picluster.runtime.system.mounts import seeds  # noqa: PLC0415  it is slow to import

    return seeds.main(note_path(f"{service}.seeds"), volume, path, archive)


def prepare_files(container: NewContainer, settings: UnitSettings) -> bool:
    """Tell whether the container gets a layer."""
    if layer := settings.layer:
        follow_rename(layer.folder)
        open_layers(container, place_layers(container.name, container.pins, layer.folder))
        if settings.data_volume:
            set_outdated_layer_aside(container.name, container.pins / PIN, settings.data_volume)
    for source, earlier in settings.adoptions:
        adopt_folder(source, earlier)
    for source, target, is_renewed in settings.filled_folders:
        if is_renewed:
            follow_rename(os.path.dirname(source))
            renew_folder(container, source, target)
        else:
            bring_from_layer(container, source, target)
            fill_folder(container, source, target)
            widen_commit_log(source)
    for source in settings.created_folders:
        if folder := find_folder(source, create=True):  # it may be a file
            folder.close()
            widen_commit_log(source)
    for number, source in enumerate(settings.pinned, 1):
        container.pins.pin(source, str(number))
    if layer and layer.folder:
        select_layer(container, layer.digest, settings.environment_files)
    return bool(layer and layer.folder)
