"""Settings of services that an inventory accepts, although they have no effect or cannot work."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Run, Service
from picluster.inventory.value_reader import Table, quoted
from picluster.services.containers.container_mounts import option_values
from picluster.services.containers.limits import limits_of

__all__ = ["warn_of_services"]

SSH = 22
SURELY_REPORTED = 12
"""So many services and their addresses fit into a datagram with the longest names."""


def warn_of_services(root: Table, sections: Mapping[str, Table], services: Sequence[Service], inventory: Inventory) -> None:
    by_name = {service.name: service for service in services}
    for service in services:
        section = sections[service.name]
        if service.container and any((port.number, port.protocol) == (SSH, "tcp") for port in service.ports):
            wrong = "port 22 is that of the node's SSH server, which picluster needs"
            section.warn("ports", wrong, 'Choose another, such as "2222:22"')
        _warn_of_options(section, service.container.options if service.container else ())
        for key, words in (
            (("ready", service.container.ready), ("check", service.container.health)) if service.container else ()
        ):
            if len(words) == 1 and " " in words[0]:
                section.warn(key, f"no program has the name {quoted(words[0])}", "Write each word in its own quotes")
        _warn_of_order(section, service, [by_name[name] for name in service.after if name in by_name])
        _warn_of_useless_copies(section, service, services)
    _warn_of_number(root, services, inventory)


def _warn_of_useless_copies(section: Table, service: Service, services: Sequence[Service]) -> None:
    together = (volume for other in services if other.address == service.address for volume in other.volumes)
    if service.moving_volumes and (alone := next((volume for volume in together if len(volume.nodes) == 1), None)):
        wrong = f"{service.moving_volumes[0]} is copied, but {alone.name} keeps {service.name} on {alone.nodes[0]}"
        section.warn("volumes", wrong, f'Give [volumes.{alone.name}] the same nodes, and keep = "10 s"')


def _warn_of_options(section: Table, options: Sequence[str]) -> None:
    for name in limits_of(options).ignored:
        mend = "Limits that work look like --memory=512m, --cpus=1.5 and --pids-limit=200"
        section.warn("options", f"{quoted(name)} has no effect, or its value is not valid", mend)
    for option in options:
        if found := re.fullmatch(r"(--?[a-z-]+) +(.*)", option):
            section.warn("options", f"Podman gets {quoted(option)} as one word", f"Write {quoted(f'{found[1]}={found[2]}')}")
    for value in option_values(options, "--memory", "-m"):
        if value.isdecimal() and 0 < len(value.lstrip("0")) < 7:
            section.warn("options", f"a memory limit without a unit means {value} bytes", f"Write --memory={value}m")
    if "host" in option_values(options, "--pid"):
        section.warn("options", "Podman refuses --pid=host for a container in the control group of its unit", "Delete it")


def _warn_of_order(section: Table, service: Service, earlier: Sequence[Service]) -> None:
    """A unit from a package may have an order of its own."""
    for other in earlier if service.container else ():
        if {service.run, other.run} != {Run.ONCE} or other.address != service.address:
            wrong = f"{service.name} does not wait for {other.name}"
            section.warn("after", wrong, "Only services that run once, with the same address, start in order")


def _warn_of_number(root: Table, services: Sequence[Service], inventory: Inventory) -> None:
    """A node reports all of its services in one datagram."""
    for node in inventory.nodes:
        here = [service for service in services if node in inventory.candidates(service)]
        if len(here) <= SURELY_REPORTED:
            continue
        from picluster.failover.wire.services import reports_that_fit  # noqa: PLC0415  saves memory in daemons that send none

        addresses = sorted({service.address for service in here if service.address})
        fit = reports_that_fit([service.name for service in here], addresses)
        if fit < len(here):
            wrong = f"{node.name} may run {len(here)} services and can report {fit}"
            wrong += f", so {here[fit].name} and those after it may be missing in `picluster services`"
            root.warn("services", wrong, "Shorten their names, or give their addresses different candidates")
            return
