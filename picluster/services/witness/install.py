"""The units that set the decoy up at the boot, and mend the firewall, in the part `agent` of the wanted state."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.agent.install.companion import PART, UNITS
from picluster.provision.node_context import NodeContext, list_planned_services
from picluster.provision.resources import Resource, TextFile
from picluster.provision.restarts import RetiredUnit, Service

UNIT = "picluster-firewall.service"
TRIGGER = "picluster-firewall.path"


def list_witness_resources(context: NodeContext) -> Iterator[Resource]:
    if not any(service.container for service in list_planned_services(context.inventory, context.node)):
        yield from (RetiredUnit(PART, name, f"{UNITS}/{name}") for name in (TRIGGER, UNIT))
        return
    unit, trigger = (TextFile(PART, f"{UNITS}/{name}", context.material.units[name].encode()) for name in (UNIT, TRIGGER))
    yield from (unit, trigger, Service(PART, TRIGGER, (trigger,)))
