"""Finds the port at which a proxy calls a service that has neither a port nor a check of its own."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from picluster.core.model.containers import Port
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.inventory.images.known_images import find_known_image
from picluster.services.links.calls import list_links
from picluster.services.links.peers import get_network

Call = tuple[str, str, int]
"""The name of a service, and the address and port at which its own node can try what a proxy calls."""


def add_called_ports(inventory: Inventory, calls: Iterable[Call]) -> list[Service]:
    """Return the services without a port and a check that are called, each with the called port.

    A service that is called at several ports is left out, since one of the routes may be outdated.
    """
    ports: dict[str, set[Port]] = {}
    for name, address, number in calls:
        ports.setdefault(name, set()).add(Port(number, number, at=address))
    return [
        replace(service, ports=tuple(ports[service.name]))
        for service in inventory.services
        if not (service.check or service.tcp_port) and len(ports.get(service.name, ())) == 1
    ]


def list_proxy_calls(inventory: Inventory) -> Iterator[Call]:
    """Yield the calls of the owner's proxy containers. Other programs may use UDP.

    A container whose network others share is left out, since it is unknown which of them listens.
    """
    owners = {get_network(service).owner for service in inventory.services}
    for link in list_links(inventory):
        network = get_network(link.callee)
        has_own_network = network.is_default_bridge and network.address and link.callee.name not in owners
        is_tcp = link.works and link.port and link.protocol == "tcp"
        if (
            has_own_network
            and is_tcp
            and link.caller.container
            and find_known_image(link.caller.container.image).may_be_proxy
        ):
            yield link.callee.name, network.address, link.port
