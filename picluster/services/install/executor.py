"""The executor, which starts and stops services on a node, in the part `agent` of the wanted state: both run from the same
software, so `upgrade` has to restart it before the old software is removed.

It follows the agent. When the agent restarts, it hands its addresses over, so no single-instance service is left here.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.provision.node_context import NodeContext, list_planned_services
from picluster.provision.resources import Dependency, Resource, TextFile
from picluster.provision.restarts import RetiredUnit, Service

PART = "agent"
UNIT = "picluster-executor.service"
PATH = f"/etc/systemd/system/{UNIT}"


def list_executor_resources(context: NodeContext, dependencies: tuple[Dependency, ...]) -> Iterator[Resource]:
    """Yield the resources that install and run the executor if the node has services, or else the one that removes it.

    `dependencies` are those shared with the agent.
    """
    text = context.material.units.get(UNIT)
    if text is not None and list_planned_services(context.inventory, context.node):
        unit = TextFile(PART, PATH, text.encode())
        yield from (unit, Service(PART, UNIT, (*dependencies, unit)))
    else:
        yield RetiredUnit(PART, UNIT, PATH)
