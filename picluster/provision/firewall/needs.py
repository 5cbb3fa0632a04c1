"""Which ports a node's own firewall has to let in. Each feature names its own, in its module `ports`."""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.features import load_feature_parts


class Use(enum.IntEnum):
    """Who needs a port, the most important first."""

    REQUIRED = enum.auto()
    """Other nodes, and something in the inventory cannot work without it."""
    PEERS = enum.auto()
    """Other nodes, which may manage without it. Datagrams that both sides send pass most firewalls as replies."""
    CLIENTS = enum.auto()
    """The devices at home. The owner may want it closed."""
    ANYONE = enum.auto()
    """Clients that have no address of the home's network."""


@frozen_dataclass
class NeededPort:
    number: int
    protocol: str
    purpose: str
    use: Use
    senders: tuple[str, ...] | None = None
    """The nodes that call it; None for all."""
    first: int = 0
    """The start of a range that ends with `number`, which is tested for all of it."""
    is_for_containers: bool = False
    """Whether the node's own containers may call it. They keep their addresses then, unlike those of other nodes."""
    at: str = ""
    """The IPv4 address at which it is called. Features leave it empty for the node's own."""

    @property
    def is_for_clients(self) -> bool:
        return self.use >= Use.CLIENTS

    @property
    def numbers(self) -> str:
        """The port or range as ufw writes it."""
        return f"{self.first}:{self.number}" if self.first else str(self.number)

    def __str__(self) -> str:
        return f"{self.numbers}/{self.protocol} ({self.purpose})"


@frozen_dataclass
class PortQuery:
    path: Path
    """The inventory's file."""
    inventory: Inventory
    node: Node

    def find_floating_address(self, name: str | None) -> str:
        """Return the IPv4 address with this name, or "" if there is none."""
        floating = self.inventory.configuration.find_address(name or "")
        return str(floating.address) if floating and floating.address.version == 4 else ""


@frozen_dataclass
class Ports:
    list_ports: Callable[[PortQuery], Iterable[NeededPort]]


def list_needed_ports(query: PortQuery) -> list[NeededPort]:
    """Return the node's ports, the most important first. A port with several uses appears once for each."""
    ports = [NeededPort(query.node.port, "udp", "agent", Use.PEERS)]
    ports += [port for part in load_feature_parts("ports", Ports) for port in part.list_ports(query)]
    if _has_bridged_containers(query):
        ports = [replace(port, is_for_containers=port.use is Use.CLIENTS) for port in ports]
    return sorted(dict.fromkeys(ports), key=lambda port: (port.use, port.number))


def _has_bridged_containers(query: PortQuery) -> bool:
    services = (service for service in query.inventory.services if query.node in query.inventory.candidates(service))
    return any(service.container and not service.container.uses_host_network for service in services)
