"""Restarts the containers that take the node's time zone when that changes, since they get it only at their start."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Container
from picluster.core.model.services import RunMode, Service
from picluster.provision import system_settings
from picluster.provision.facts import Facts
from picluster.provision.node_context import NodeContext
from picluster.provision.plan import RESTART_NOTICE, Change
from picluster.provision.remote.steps.units import RefreshUnit
from picluster.provision.restarts import Effect
from picluster.provision.settings import TimeZone
from picluster.services.install.node_services import PART


@frozen_dataclass
class Restart(Effect):
    """An effect that interrupts a service. The fields are those of `Change`."""

    meaning: str = ""
    rolls: str = ""

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        return (replace(change, meaning=self.meaning, rolls=self.rolls) for change in Effect.plan_changes(self, facts))


def list_time_zone_restarts(context: NodeContext, service: Service) -> Iterator[Effect]:
    """A container that does not run yet is left alone: the executor may be starting it by then, with the new zone."""
    zone = context.inventory.system.time_zone
    if not (zone and service.container and _takes_time_zone_of_node(service.container)):
        return
    stamp = f"{service.unit}.time-zone"
    restart = Restart(PART, service.name, "has the old time zone", stamp, (TimeZone(system_settings.PART, zone),), ())
    if context.is_unit_active(service.unit):
        restart = replace(
            restart,
            steps=(RefreshUnit(service.unit, "restarted"),),
            meaning=RESTART_NOTICE.format(service.name),
            rolls=service.unit if service.run is RunMode.EVERYWHERE else "",
        )
    yield restart


def _takes_time_zone_of_node(container: Container) -> bool:
    sources = {mount.source for mount in container.mounts} | {mount.source for mount in container.unmanaged_mounts}
    return container.time_zone == "local" or not sources.isdisjoint(("/etc/localtime", "/etc/timezone"))
