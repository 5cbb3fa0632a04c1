"""The status page's port, which a node's own firewall has to allow."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.model.inventory import Role
from picluster.monitoring.web.settings import Http
from picluster.provision.firewall.needs import NeededPort, PortQuery, Ports, Use


def list_ports(query: PortQuery) -> Iterator[NeededPort]:
    http = query.inventory.setting(Http)
    if http and query.node.role is Role.MEMBER:
        yield NeededPort(http.port or query.node.port, "tcp", "status page", Use.CLIENTS)


PART = Ports(list_ports)
