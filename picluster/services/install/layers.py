"""What a node needs to watch the layers of apps. None of it is a part of an app's version, so it restarts no container."""

from __future__ import annotations

import json
from collections.abc import Iterator

from picluster.agent.install.companion import PART as AGENT
from picluster.agent.install.companion import UNITS
from picluster.core.model.services import Service
from picluster.inventory.apps import apps_of
from picluster.provision import restarts
from picluster.provision.node_context import NodeContext, list_planned_services
from picluster.provision.resources import Resource, TextFile
from picluster.services.install.node_services import PART
from picluster.services.install.service_resources import ServiceFile
from picluster.services.layers.places import DISPOSABLE

UNIT = "picluster-layers.service"
TIMER = "picluster-layers.timer"


def list_layer_units(context: NodeContext) -> Iterator[Resource]:
    """Yield the unit and the timer that look at layers, if the node has an app.

    The timer restarts for other disposable paths, so that the layers are looked at in a moment. Both stay when the last app
    leaves, since its files may have been set aside.
    """
    services = list_planned_services(context.inventory, context.node)
    if any(service.app for service in services):
        unit, timer = (TextFile(AGENT, f"{UNITS}/{name}", context.material.units[name].encode()) for name in (UNIT, TIMER))
        disposable_files = (file for service in services for file in list_disposable_files(context, service))
        yield from (unit, timer, restarts.Service(AGENT, TIMER, (timer, *disposable_files)))


def list_disposable_files(context: NodeContext, service: Service) -> Iterator[ServiceFile]:
    """Yield the file with the paths of the service's container that may go, if its app names any."""
    app = apps_of(context.inventory).get(service.app)
    if app and app.disposable:
        yield ServiceFile(PART, f"{DISPOSABLE}/{service.name}", json.dumps(app.disposable).encode(), unit=service.unit)
