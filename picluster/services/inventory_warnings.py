"""Settings of services that an inventory accepts, although they have no effect or cannot work."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Run, Service
from picluster.inventory.value_reader import Table
from picluster.services.containers.option_checks import doubts_of

SSH = 22


def warn_of_services(
    _root: Table, sections: Mapping[str, Table], services: Sequence[Service], _inventory: Inventory
) -> None:
    by_name = {service.name: service for service in services}
    for service in services:
        section = sections[service.name]
        if service.container and any((port.number, port.protocol) == (SSH, "tcp") for port in service.ports):
            wrong = "port 22 is that of the node's SSH server, which picluster needs"
            section.warn("ports", wrong, 'Choose another, such as "2222:22"')
        for doubt in doubts_of(service.container) if service.container else ():
            section.warn(*doubt)
        _warn_of_order(section, service, [by_name[name] for name in service.after if name in by_name])
        _warn_of_useless_copies(section, service, services)


def _warn_of_useless_copies(section: Table, service: Service, services: Sequence[Service]) -> None:
    together = (volume for other in services if other.address == service.address for volume in other.volumes)
    if service.moving_volumes and (alone := next((volume for volume in together if len(volume.nodes) == 1), None)):
        wrong = f"{service.moving_volumes[0]} is copied, but {alone.name} keeps {service.name} on {alone.nodes[0]}"
        section.warn("volumes", wrong, f'Give [volumes.{alone.name}] the same nodes, and keep = "10 s"')


def _warn_of_order(section: Table, service: Service, earlier: Sequence[Service]) -> None:
    """A unit from a package may have an order of its own."""
    for other in earlier if service.container else ():
        if {service.run, other.run} != {Run.ONCE} or other.address != service.address:
            wrong = f"{service.name} does not wait for {other.name}"
            section.warn("after", wrong, "Only services that run once, with the same address, start in order")
