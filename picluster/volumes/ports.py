"""The ports of the replicator and of mirrors that a node's own firewall has to allow."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.model.containers import derive_mirror_number
from picluster.provision.firewall.needs import NeededPort, PortQuery, Ports, Use
from picluster.volumes.daemon.endpoints import PORT_OFFSET
from picluster.volumes.rules.mirror import choose_mirror_port


def list_ports(query: PortQuery) -> Iterator[NeededPort]:
    inventory = query.inventory
    node = query.node
    volumes = {volume for service in inventory.services for volume in service.volumes if volume.is_copied}
    holders = {name for volume in volumes for name in volume.nodes}
    if volumes and node.name in {*holders, *inventory.configuration.voters}:
        yield NeededPort(node.port + PORT_OFFSET, "tcp", "replicator", Use.REQUIRED, tuple(sorted(holders)))
    service_ports = {number for service in inventory.services for number in service.tcp_ports}
    for volume in volumes:
        if volume.mirrored and node.name in volume.nodes:
            number = choose_mirror_port(node.port, derive_mirror_number(volume.name), service_ports)
            yield NeededPort(number, "tcp", f"mirror {volume.name}", Use.REQUIRED, volume.nodes)


PART = Ports(list_ports)
