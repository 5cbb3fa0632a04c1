"""What answers behind a site: the servers among which HAProxy spreads requests."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from picluster.core.model.inventory import Inventory, IPAddress, Node
from picluster.core.model.services import Run, Service
from picluster.sites.settings import Site


@dataclass(frozen=True, slots=True)
class Server:
    name: str
    host: str
    """An IP address, or a name that the companion of the door's node answers."""
    agent_port: int | None = None
    """Where its node tells whether it wants requests; None: only its port is checked."""


def agent_port(node: Node) -> int:
    """The port after those of the status page and of copied volumes."""
    return node.port + 2


def host_name(node: str) -> str:
    return f"{node}.picluster"


def candidates(inventory: Inventory, service: Service) -> tuple[Node, ...]:
    """The nodes on which the service may run, and has its data."""
    return tuple(node for node in inventory.candidates(service) if not service.data_elsewhere(node.name))


def servers(inventory: Inventory, site: Site) -> Iterator[Server]:
    """One at the service's floating address; or one on each node, if it runs everywhere and the site has no `holder`."""
    if site.host is not None:
        yield Server("outside", site.host)
    for service in inventory.services:
        if service.name != site.service:
            continue
        floating = inventory.configuration.floating(service.address) if service.address else None
        if (service.run is Run.ONCE or site.holder) and floating is not None:
            yield Server(floating.name, _written(floating.address))
        elif service.run is Run.EVERYWHERE:
            for node in candidates(inventory, service):
                host = host_name(node.name) if node.address is None else _written(node.address)
                yield Server(node.name, host, agent_port(node))


def _written(address: IPAddress) -> str:
    return f"[{address}]" if address.version == 6 else str(address)
