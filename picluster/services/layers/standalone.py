"""Chooses where a single-instance container in `[services]` keeps its layer.

It never gets a volume for that: a takeover would then need one more current replica. So the layer is in a volume that the
container uses anyway, or else on the card of each node.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace

from picluster.core.model.containers import Container, PodmanOption
from picluster.core.model.services import RunMode
from picluster.inventory.service_spec import MountSpec, ServiceSpec
from picluster.services.layers.places import LAYER_FOLDERS

REMOVAL_OPTIONS = (PodmanOption("--rm"), PodmanOption("--rm", "true"))


def is_layer_possible(container: Container) -> bool:
    """With a user namespace, the owners of files depend on the node."""
    has_user_namespace = container.namespaces.user not in ("", "host") or container.namespaces.uid_maps
    return not (container.is_read_only or has_user_namespace)


def keeps_own_layer(spec: ServiceSpec) -> bool:
    """Tell whether this is a container outside of apps that keeps its layer."""
    container = spec.container
    if container is None or spec.app or spec.run is not RunMode.ONCE or container.oneshot:
        return False
    return is_layer_possible(container) and not any(option in REMOVAL_OPTIONS for option in container.unknown_options)


def place_own_layers(specs: Collection[ServiceSpec], volumes: Collection[str]) -> Iterator[ServiceSpec]:
    """Yield the specs, each such container with a layer in the first volume that it writes to. A volume that any service
    uses as a whole is passed over, since that program would find the layers among its files."""
    suitable = set(volumes) - {mount.volume for spec in specs for mount in spec.mounts if not mount.path}
    for spec in specs:
        volume = next((mount.volume for mount in spec.mounts if mount.volume in suitable and not mount.read_only), None)
        has_place = volume and spec.layer is None and keeps_own_layer(spec)
        yield replace(spec, layer=MountSpec(str(volume), f"{LAYER_FOLDERS}/{spec.name}")) if has_place else spec
