"""The ports of the reverse proxy, its backends and the certificate daemon that a node's own firewall has to allow."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.model.inventory import Role
from picluster.core.model.services import RunMode
from picluster.provision.firewall.needs import NeededPort, PortQuery, Ports, Use
from picluster.sites.acme.section import PORT_STEP
from picluster.sites.backends import agent_port, list_candidates_with_data
from picluster.sites.settings import HTTP_PORTS, Sites


def list_ports(query: PortQuery) -> Iterator[NeededPort]:
    inventory = query.inventory
    node = query.node
    sites = inventory.setting(Sites)
    reverse_proxy = inventory.configuration.find_address(sites.address) if sites else None
    if sites is None or reverse_proxy is None:
        return
    if node.name in reverse_proxy.candidate_names:
        for number in (*HTTP_PORTS, *(site.listen for site in sites.sites if site.listen)):
            yield NeededPort(number, "tcp", "sites", Use.CLIENTS, at=query.find_floating_address(sites.address))
    if sites.public_domains and node.role is Role.MEMBER:
        members = tuple(other.name for other in inventory.nodes if other.role is Role.MEMBER)
        yield NeededPort(node.port + PORT_STEP, "tcp", "certificates", Use.REQUIRED, members)
    services = {service.name: service for service in inventory.services}
    for site in sites.sites:
        service = services.get(site.service or "")
        if service is None or node not in list_candidates_with_data(inventory, service):
            continue
        is_balanced = service.run is RunMode.EVERYWHERE and not site.holder
        if is_balanced:
            yield NeededPort(agent_port(node), "tcp", "the reverse proxy's checks", Use.PEERS, reverse_proxy.candidate_names)
        is_remote = is_balanced or service.address != sites.address
        if is_remote and (service.container is None or service.container.uses_host_network):
            at = "" if is_balanced else query.find_floating_address(service.address)
            yield NeededPort(site.port, "tcp", service.name, Use.REQUIRED, reverse_proxy.candidate_names, at=at)


PART = Ports(list_ports)
