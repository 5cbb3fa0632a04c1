"""What a node needs to watch the layers of apps. None of it is a part of an app's version, so it restarts no container."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace

from picluster.agent.install.companion import PART as AGENT
from picluster.agent.install.companion import UNITS
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import Service
from picluster.inventory.apps import apps_of
from picluster.provision import restarts, steps
from picluster.provision.facts import Facts
from picluster.provision.node_context import NodeContext, list_planned_services
from picluster.provision.plan import Change
from picluster.provision.resources import Resource, TextFile
from picluster.services.install.node_services import PART
from picluster.services.install.service_resources import ServiceFile
from picluster.services.layers.places import DISPOSABLE

UNIT = "picluster-layers.service"
TIMER = "picluster-layers.timer"


@frozen_dataclass
class DisposablePaths(ServiceFile):
    """The paths of a container that may go."""

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield the change that writes the file, and has the layers looked at in a moment."""
        for change in ServiceFile.plan_changes(self, facts):
            yield replace(change, steps=(*change.steps, steps.ChangeUnit(TIMER, state="restarted")))


def list_layer_units(context: NodeContext) -> Iterator[Resource]:
    """Yield the unit and the timer that look at layers, if the node has an app."""
    if any(service.app for service in list_planned_services(context.inventory, context.node)):
        unit, timer = (TextFile(AGENT, f"{UNITS}/{name}", context.material.units[name].encode()) for name in (UNIT, TIMER))
        yield from (unit, timer, restarts.Service(AGENT, TIMER, (timer,)))


def list_disposable_files(context: NodeContext, service: Service) -> Iterator[ServiceFile]:
    """Yield the file with the paths of the service's container that may go, if its app names any."""
    app = apps_of(context.inventory).get(service.app)
    if app and app.disposable:
        yield DisposablePaths(PART, f"{DISPOSABLE}/{service.name}", json.dumps(app.disposable).encode(), unit=service.unit)
