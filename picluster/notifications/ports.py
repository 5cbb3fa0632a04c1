"""The notifier's port, which a node's own firewall has to allow."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.notifications.commands.stored_settings import load_notify_settings
from picluster.notifications.rules.reports import PORT_STEP
from picluster.provision.firewall.needs import NeededPort, PortQuery, Ports, Use


def list_ports(query: PortQuery) -> Iterator[NeededPort]:
    settings = load_notify_settings(query.path)
    if settings and settings.receivers:
        yield NeededPort(query.node.port + PORT_STEP, "udp", "notifier", Use.PEERS)


PART = Ports(list_ports)
