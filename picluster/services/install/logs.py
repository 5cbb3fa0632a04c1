"""What a node needs for the logs of containers. None of it is a part of an app's version, so it restarts no container."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.agent.install.companion import PART as AGENT
from picluster.agent.install.companion import UNITS
from picluster.core.model.services import Service
from picluster.inventory.apps import apps_of
from picluster.provision import restarts
from picluster.provision.node_context import NodeContext, list_planned_services
from picluster.provision.resources import Directory, Resource, TextFile
from picluster.runtime.places import ALLOWANCES, LOGS
from picluster.services.install.node_services import PART
from picluster.services.install.service_resources import ServiceFile

UNIT = "picluster-logs.service"
TIMER = "picluster-logs.timer"
LOG_FOLDER = Directory(PART, LOGS, 0o750, "root:systemd-journal")


def list_log_units(context: NodeContext) -> Iterator[Resource]:
    """Yield the unit and the timer that trim the logs of containers, if the node has a container.

    They stay when the last container leaves, since its log is deleted later.
    """
    if any(service.container for service in list_planned_services(context.inventory, context.node)):
        unit, timer = (TextFile(AGENT, f"{UNITS}/{name}", context.material.units[name].encode()) for name in (UNIT, TIMER))
        yield from (unit, timer, restarts.Service(AGENT, TIMER, (timer,)))


def list_allowance_files(context: NodeContext, service: Service) -> Iterator[ServiceFile]:
    """Yield the file with the size limit of the service's log, if its Compose file sets one."""
    app = apps_of(context.inventory).get(service.app)
    if app and service.name in app.log_allowances_mb:
        content = f"{app.log_allowances_mb[service.name]}\n".encode()
        yield ServiceFile(PART, f"{ALLOWANCES}/{service.name}", content, unit=service.unit)
