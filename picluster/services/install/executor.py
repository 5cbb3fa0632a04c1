"""The executor, which starts and stops services on a node, in the part `agent` of the wanted state: both run from the same
software, so `upgrade` has to restart it before the old software is removed.

It follows the agent. When the agent restarts, it hands its addresses over, so no service that runs once is left here.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from picluster.provision import steps
from picluster.provision.facts import Facts, Question
from picluster.provision.node_context import NodeContext
from picluster.provision.plan import Change
from picluster.provision.resources import Dependency, Resource, TextFile
from picluster.provision.restarts import Service
from picluster.services.install.desired_services import services_of

__all__ = ["resources"]

PART = "agent"
UNIT = "picluster-executor.service"
PATH = f"/etc/systemd/system/{UNIT}"


def resources(context: NodeContext, needed: tuple[Dependency, ...]) -> Iterator[Resource]:
    """For nodes that have services in the inventory. `needed` are dependencies shared with the agent."""
    text = context.material.units.get(UNIT)
    if text is not None and services_of(context.inventory, context.node):
        unit = TextFile(PART, PATH, text.encode())
        yield from (unit, Service(PART, UNIT, (*needed, unit)))
    else:
        yield Retired(PART, UNIT, PATH)


@dataclass(frozen=True, slots=True)
class Retired:
    """A unit of picluster that is no longer needed."""

    part: str
    name: str
    path: str

    @property
    def question(self) -> Question:
        return Question(files=(self.path,))

    def changes(self, facts: Facts) -> Iterator[Change]:
        if self.path in facts.files:
            done = (steps.ChangeUnit(self.name, enabled=False, state="stopped"), steps.Remove(self.path))
            yield Change(self.part, self.name.removesuffix(".service"), "is no longer needed", done)
