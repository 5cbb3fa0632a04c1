"""What answers behind a site: the servers among which HAProxy spreads requests."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, IPAddress, Node
from picluster.core.model.services import RunMode, Service
from picluster.sites.settings import Site, Sites


@frozen_dataclass
class Server:
    name: str
    host: str
    """An IP address, or a name that the companion of the proxy's node answers."""
    agent_port: int | None = None
    """The port at which the server's node tells whether it wants requests. If None, only the service's port is checked."""
    first_address: str = ""
    """The address that counts until the name is answered."""


def agent_port(node: Node) -> int:
    """Return the port at which a node answers HAProxy's agent checks. It follows those of the status page and the
    replicator."""
    return node.port + 2


def host_name(node: str) -> str:
    """Return the internal DNS name by which HAProxy finds a node, whatever address it has."""
    return f"{node}.picluster"


def list_candidates_with_data(inventory: Inventory, service: Service) -> tuple[Node, ...]:
    return tuple(node for node in inventory.candidates(service) if not service.describe_missing_data(node.name))


def list_site_servers(inventory: Inventory, site: Site) -> Iterator[Server]:
    """Yield the servers to which HAProxy forwards the requests for a site.

    That is the machine outside the cluster, or the service's floating address. If the service runs everywhere and the site
    has no `holder`, each candidate node is a server.
    """
    if site.host is not None:
        yield Server("outside", site.host)
    for service in inventory.services:
        if service.name != site.service:
            continue
        floating = inventory.configuration.find_address(service.address) if service.address else None
        if (service.run is RunMode.ONCE or site.holder) and floating is not None:
            yield Server(floating.name, _format_host(floating.address))
        elif service.run is RunMode.EVERYWHERE:
            for node in list_candidates_with_data(inventory, service):
                if node.address is not None and node.address.version == 6:
                    yield Server(node.name, _format_host(node.address), agent_port(node))
                else:
                    yield Server(node.name, host_name(node.name), agent_port(node), str(node.address or ""))


def list_site_calls(inventory: Inventory, sites: Sites, node: Node) -> Iterator[tuple[str, str, int]]:
    """Yield each site's service, with the address and port at which this node's HAProxy calls it when it runs here."""
    services = {service.name: service for service in inventory.services}
    for site in sites.sites:
        if service := services.get(site.service or ""):
            floating = inventory.configuration.find_address(service.address or "")
            address = floating.address if floating and service.run is RunMode.ONCE else node.address
            yield service.name, str(address or ""), site.port


def _format_host(address: IPAddress) -> str:
    """Return an IP address as the host part of `host:port`, which has IPv6 in brackets."""
    return f"[{address}]" if address.version == 6 else str(address)
