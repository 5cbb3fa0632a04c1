"""What a node needs for the layers of containers, besides their units."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.model.services import Service
from picluster.inventory.apps import list_disposable_paths
from picluster.provision.node_context import NodeContext
from picluster.runtime.layer_places import DISPOSABLE
from picluster.services.install.node_services import PART
from picluster.services.install.service_resources import ServiceFile


def list_disposable_files(context: NodeContext, service: Service) -> Iterator[ServiceFile]:
    """Yield the file that names the directories which are left out of the container's layer, if there are any.

    It is no part of the app's version, so a change restarts the container with the same layer.
    """
    if service.kept_layer and (paths := list_disposable_paths(context.inventory, service)):
        text = "".join(f"{path}\n" for path in paths)
        yield ServiceFile(PART, f"{DISPOSABLE}/{service.name}", text.encode(), unit=service.unit)
