"""The ports of backups that a node's own firewall has to allow."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.backup.places import list_backed_up_services
from picluster.provision.firewall.needs import NeededPort, PortQuery, Ports, Use

LOCK_PORT_OFFSET = 3
"""The distance of the lock's TCP port from the agent's port. The notifier has the same port for UDP."""


def list_ports(query: PortQuery) -> Iterator[NeededPort]:
    inventory = query.inventory
    node = query.node
    if inventory.backup is None:
        return
    writers = tuple(name for name in inventory.node_names if list_backed_up_services(inventory, name))
    if node.name == inventory.backup.node:
        yield NeededPort(node.access.port, "tcp", "backups", Use.REQUIRED, writers)
    if node.name in writers:
        yield NeededPort(node.port + LOCK_PORT_OFFSET, "tcp", "backup lock", Use.PEERS, writers)


PART = Ports(list_ports)
