"""The units that start and stop services and that rehearse takeovers, in the part `agent` of the wanted state.

The executor runs from the agent's software, so `upgrade` has to restart it before the old software is removed.
It follows the agent. When the agent restarts, it hands its addresses over, so no single-instance service is left here.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.agent.install.companion import PART, UNITS, USER
from picluster.provision.node_context import NodeContext, list_planned_services
from picluster.provision.resources import Dependency, Directory, Resource, TextFile
from picluster.provision.restarts import RetiredUnit, Service
from picluster.services.rehearsals.records import PLACE, UNIT

TRIGGER = UNIT.replace(".service", ".path")


def list_rehearser_resources(context: NodeContext) -> Iterator[Resource]:
    """Yield the resources that install the units for rehearsals, or remove them if the node has no rehearsed service."""
    services = list_planned_services(context.inventory, context.node)
    if not any(service.is_rehearsed for service in services):
        yield from (RetiredUnit(PART, name, f"{UNITS}/{name}") for name in (TRIGGER, UNIT))
        return
    unit, trigger = (TextFile(PART, f"{UNITS}/{name}", context.material.units[name].encode()) for name in (UNIT, TRIGGER))
    yield from (Directory(PART, PLACE, 0o750, f"root:{USER}"), unit, trigger, Service(PART, TRIGGER, (trigger,)))


EXECUTOR_UNIT = "picluster-executor.service"


def list_executor_resources(context: NodeContext, dependencies: tuple[Dependency, ...]) -> Iterator[Resource]:
    """Yield the resources that install and run the executor if the node has services, or else the one that removes it.

    `dependencies` are those shared with the agent.
    """
    path = f"{UNITS}/{EXECUTOR_UNIT}"
    text = context.material.units.get(EXECUTOR_UNIT)
    if text is not None and list_planned_services(context.inventory, context.node):
        unit = TextFile(PART, path, text.encode())
        yield from (unit, Service(PART, EXECUTOR_UNIT, (*dependencies, unit)))
    else:
        yield RetiredUnit(PART, EXECUTOR_UNIT, path)
