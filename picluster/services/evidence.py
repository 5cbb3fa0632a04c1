"""Measures the layers of the containers on a node, for `picluster doctor`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.errors import PiclusterError
from picluster.monitoring.doctor.evidence import ExaminedNode, Gatherer
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.shell import Shell
from picluster.services.layers.remote.layer_usage import DirectoryUsage
from picluster.services.layers.usage import inspect_layer_usage


@frozen_dataclass
class NodeLayers:
    usage: Mapping[str, Sequence[DirectoryUsage]]
    failure: str = ""


def measure_layers(inventory: Inventory, examined: ExaminedNode, shell: Shell) -> NodeLayers | None:
    views = examined.snapshot.services if examined.snapshot else ()
    running = {view.name for view in views if examined.node in view.active_on}
    services = [service for service in inventory.services if service.layer and service.name in running]
    try:
        return NodeLayers(send(shell, inspect_layer_usage(services))) if services else None
    except PiclusterError as error:
        return NodeLayers({}, str(error))


PART = Gatherer(look_at_node=measure_layers)
