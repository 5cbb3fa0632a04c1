"""The ports of recipes that have no login, and the key `open_port`, which leaves such a port open.

They follow from the inventory and not from a recipe's files, so they are closed for a service of any release, also if its
owner has edited those files.
"""

from __future__ import annotations

import enum
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.inventory.section import Section
from picluster.inventory.value_reader import Table

KEY = "open_port"
ZIGBEE = "zigbee2mqtt"


class Audience(enum.Enum):
    HOME = "home"
    """Private networks and the home's own."""
    NODES = "nodes"
    """Neither containers nor VPN devices. The program itself tells the nodes from other machines."""
    OWN_NODE = "own node"


@frozen_dataclass
class ClosedPort:
    service: str
    number: int
    audience: Audience


@frozen_dataclass
class ClosedPorts:
    ports: tuple[ClosedPort, ...]


BY_UNIT = {
    "prometheus.service": ClosedPort("monitoring", 9090, Audience.HOME),
    "dhcp.service": ClosedPort("dhcp", 8067, Audience.HOME),
    "file-server.service": ClosedPort("file-server", 2049, Audience.NODES),
    "shared-folder.service": ClosedPort("shared-folder", 111, Audience.HOME),  # rpcbind comes with the NFS client
}


def _find_closed_port(service: Service) -> ClosedPort | None:
    if service.name == ZIGBEE and service.container and not service.app:
        variables = dict(service.container.environment)
        has_page = variables.get("ZIGBEE2MQTT_CONFIG_FRONTEND_ENABLED", "false").lower() != "false"
        if has_page and service.ports and "ZIGBEE2MQTT_CONFIG_FRONTEND_AUTH_TOKEN" not in variables:
            return ClosedPort(ZIGBEE, service.ports[0].number, Audience.OWN_NODE)
    port = BY_UNIT.get(service.unit)
    return port if port and port.service == service.name else None


def add_closed_ports(root: Table, inventory: Inventory) -> Inventory:
    sections = root.named_sections("services", "dns")
    ports = []
    for service in (service for service in inventory.services if service.name in sections):
        section = sections[service.name]
        is_open = section.read_flag(KEY, default=False)
        if (port := _find_closed_port(service)) is None:
            if KEY in section:
                section.warn(KEY, "this key opens no port of this service", "Delete it. For a site, set it in [sites]")
        elif not is_open:
            ports.append(port)
    return replace(inventory, settings=(*inventory.settings, ClosedPorts(tuple(ports)))) if ports else inventory


PART = Section(keys={"services.*": (KEY,)}, kind=ClosedPorts, exported="closed_ports", complete=add_closed_ports)
