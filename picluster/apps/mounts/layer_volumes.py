"""Chooses the volume for the writable layer of each container of an app."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

from picluster.core.model.containers import Container
from picluster.inventory.service_spec import MountSpec, ServiceSpec
from picluster.inventory.value_reader import Table
from picluster.services.layers.places import LAYER_FOLDERS, LAYER_VOLUMES
from picluster.services.layers.standalone import is_layer_possible
from picluster.volumes.inventory import DURATION


def can_keep_layer(container: Container, overrides: object) -> bool:
    """`overrides` are the keys of the container's section in the inventory."""
    runs_everywhere = isinstance(overrides, dict) and overrides.get("run") == "everywhere"
    return is_layer_possible(container) and not runs_everywhere


def build_layer_volume_keys(
    volume: str, defaults: Mapping[str, Any], app: Mapping[str, Any], nodes: Sequence[str], *, is_only_volume: bool
) -> dict[str, Any]:
    """Return the keys of a volume that has nothing but layers, from those of the app's section that suit any `nodes`.

    It is not below /srv, where it could hide a folder or a share that the app mounts from the node.
    """
    keys = {**defaults, "nodes": list(nodes), "path": f"{LAYER_VOLUMES}/{volume}"}
    if DURATION.fullmatch(str(app.get("keep"))):
        keys["keep"] = app["keep"]
    return keys | {key: app[key] for key in ("size", "was") if key in app and is_only_volume}


def warn_of_ignored_volume_keys(table: Table, app: Mapping[str, Any], volumes: Collection[Mapping[str, Any]]) -> None:
    """Warn of the keys in the app's section that none of its own `volumes` has received.

    A duration in `keep` is left alone: `add` writes one for each app, in case `up` finds a volume in an image.
    """
    for key in ("keep", "size", "disks"):
        is_usual = key == "keep" and DURATION.fullmatch(str(app.get(key)))
        if key not in app or is_usual or any(keys.get(key) == app[key] for keys in volumes):
            continue
        problem = "it has no effect while the app mounts nothing from a volume of its own"
        problem += "".join(f". The files in its containers are copied every {keys['keep']}" for keys in volumes)
        fix = "Mount the folder with its data, or delete the line. Volumes that an image declares count from the first up"
        table.warn(key, problem, fix)


def place_layers(specs: Sequence[ServiceSpec], names: Collection[str], own_volume: str, spare: str) -> list[ServiceSpec]:
    """Give the specs with these `names` a layer: in a volume that the app mounts, or else in the volume `spare`.

    A container's own volume comes first, since a database that is mounted as a single file has its log in the layer. A
    volume that is mounted as a whole is passed over: its program would find the layers among its files.
    """
    mounts = [mount for spec in specs for mount in spec.mounts if mount.volume]
    whole_volumes = {mount.volume for mount in mounts if not mount.path}

    def list_volumes(candidates: Sequence[MountSpec]) -> list[str]:
        volumes = {mount.volume for mount in candidates if mount.volume} - whole_volumes
        return sorted(volumes, key=lambda volume: (volume != own_volume, volume))

    def add_layer(spec: ServiceSpec) -> ServiceSpec:
        volume = (*list_volumes(spec.mounts), *list_volumes(mounts), spare)[0]
        return replace(spec, layer=MountSpec(volume, f"{LAYER_FOLDERS}/{spec.name}"))

    return [add_layer(spec) if spec.name in names else spec for spec in specs]
