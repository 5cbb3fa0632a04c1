"""The units that rehearse takeovers, in the part `agent` of the wanted state."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.agent.install.companion import PART, UNITS, USER
from picluster.provision.node_context import NodeContext, list_planned_services
from picluster.provision.resources import Directory, Resource, TextFile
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
