"""The ports of services that a node's own firewall has to allow. Those that containers publish bypass it."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.provision.firewall.needs import NeededPort, PortQuery, Ports, Use
from picluster.services.containers.name_server import has_name_server
from picluster.services.links.packet_rules import TUNNEL_PORT
from picluster.services.links.peers import list_peers

DHCP_PORT = "67/udp"
"""Its clients have no address yet."""
VPN_UNITS = "wg-quick@"
SLURM_UNIT = "slurmd.service"
EPHEMERAL_PORTS = (32768, 60999)
"""`srun` and MPI programs listen at any of these (`ip_local_port_range` in man 7 ip)."""


def list_ports(query: PortQuery) -> Iterator[NeededPort]:
    inventory = query.inventory
    for service in inventory.services:
        if query.node not in inventory.candidates(service) or service.describe_missing_data(query.node.name):
            continue
        at = query.find_floating_address(service.address)
        if has_name_server(service) and any(peer.tunnel_end for peer in list_peers(inventory, service)):
            yield NeededPort(TUNNEL_PORT, "udp", "links between apps", Use.REQUIRED, at=at)
        if service.unit == SLURM_UNIT:
            yield NeededPort(EPHEMERAL_PORTS[1], "tcp", "srun and MPI", Use.PEERS, first=EPHEMERAL_PORTS[0])
        if service.answers_at or (service.container and not service.container.uses_host_network):
            continue
        for port in service.ports:
            if not port.at.startswith(("127.", "::1")):
                is_public = str(port) == DHCP_PORT or service.unit.startswith(VPN_UNITS)
                yield NeededPort(port.number, port.protocol, service.name, Use.ANYONE if is_public else Use.CLIENTS, at=at)


PART = Ports(list_ports)
