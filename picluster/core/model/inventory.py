"""The inventory as frozen values: which nodes there are, who votes, which addresses float and who may hold them.

`picluster.inventory.load` builds them and checks everything that can be checked, so other code need not check again.
"""

from __future__ import annotations

import enum
import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from typing import TypeVar

from picluster.core.frozen import cache_by_identity, frozen_dataclass
from picluster.core.majority import GATEWAY, electorate_of, is_majority, votes_needed
from picluster.core.model.backup import Backup
from picluster.core.model.power import Power
from picluster.core.model.services import RunMode, Service
from picluster.core.model.timing import Timing, heartbeat_interval_ns

Kind = TypeVar("Kind")
IPAddress = ipaddress.IPv4Address | ipaddress.IPv6Address
IPNetwork = ipaddress.IPv4Network | ipaddress.IPv6Network

DEFAULT_PORT = 7654
"""UDP port of the agents where the inventory sets none."""
DEFAULT_USER = "pi"
DEFAULT_SSH_PORT = 22
MAX_INVENTORY_BYTES = 1024 * 1024
MOST_VOTERS = 7
AUTO = "auto"
"""A placeholder for the name of the interface that carries the node's own address in the subnet."""
FORMER_INTERFACE = "eth0"
"""Where an address without a named interface goes if it lies in no subnet of the machine."""


class Role(enum.Enum):
    """The role of a node."""

    MEMBER = "member"
    """May vote and may hold floating addresses, as the inventory says."""
    WITNESS = "witness"
    """Votes and never holds an address: a laptop, a NAS, a router."""
    OBSERVER = "observer"
    """Neither votes nor holds an address; it only receives. Not for inventories: the dashboard joins with this role."""


@frozen_dataclass
class Candidate:
    """A node that may hold a floating address. Higher priority goes first; among equal ones the addresses spread evenly."""

    node: str
    priority: int = 100


@dataclass(frozen=True)
class FloatingAddress:
    """An address that moves between nodes, with a lease of its own."""

    name: str
    address: IPAddress
    interface: str
    """The interface that carries it, such as `eth0`, on nodes that name none of their own; or `AUTO`."""
    candidates: tuple[Candidate, ...]
    failback: bool = False
    """Whether it returns to the candidate of the highest priority once that node has been fit for `settle_ms`."""
    timing: Timing | None = None
    """Timers of its own; None: those of the cluster."""
    once: bool = False
    """Whether it has a service that may never run twice; the holder stops that service before it gives up the address."""
    drained: bool = False
    """Whether the sites of the house answer here: requests under way end before the holder gives up the address."""
    homes: tuple[str, ...] = ()
    """The candidates that keep the data of its services; empty where each of them can run these."""
    fence: bool = False
    """Whether the power of a silent holder is switched off, so that the takeover need not wait for the end of its lease."""
    copied: bool = False
    """Whether its services have data that other nodes get: the next holder has to have all of it before a planned move."""
    first_home: str = ""
    """The candidate on which that data begins."""
    was: str = ""
    """The node whose own address this was. It still gets the ports that no app or site has taken."""
    leads_to_sites: bool = False
    """Whether its ports 80 and 443 are forwarded to the reverse proxy."""

    @cached_property
    def candidate_names(self) -> tuple[str, ...]:
        return tuple(candidate.node for candidate in self.candidates)

    def is_home(self, node: str) -> bool:
        """Tell whether the node keeps the data of this address's services, or they need none, so that they could run
        there."""
        return not self.homes or node in self.homes

    def priority_of(self, node: str) -> int | None:
        """Return the node's priority for this address, or None if it is no candidate."""
        return next((candidate.priority for candidate in self.candidates if candidate.node == node), None)


@frozen_dataclass
class Access:
    """How the controller logs in to a node over SSH."""

    user: str = DEFAULT_USER
    port: int = DEFAULT_SSH_PORT
    sudo_password: bool | None = None
    """False: `up` lets the user run sudo without a password. None: the owner has not been asked yet."""


@frozen_dataclass
class Node:
    """One Pi, or any Linux box, named in the inventory."""

    name: str
    role: Role = Role.MEMBER
    address: IPAddress | None = None
    """The node's IP address, or None if mDNS is to find it."""
    port: int = DEFAULT_PORT
    serial: str | None = None
    """Serial number of the board that was provisioned under this name; the agent refuses to start on another."""
    mac: str | None = None
    """The MAC address of its network interface, in lower case. `picluster discover` recognises a board by it before an agent
    runs there."""
    interface: str | None = None
    """The interface that carries floating addresses on this node, or `AUTO`; None: as the address says."""
    power: Power | None = None
    """The device that can switch its power; None where there is none."""
    switch: str | None = None
    """The network switch that it is connected to, by any name; None where it is not known."""
    power_strip: str | None = None
    """The power strip that it shares with other nodes, by any name."""
    access: Access = Access()
    settings: tuple[object, ...] = ()
    """The settings that features read for this node: one value of each kind."""
    new_address: IPAddress | None = None
    """The address that `up` is to give it, so that its present one can float."""

    def setting(self, kind: type[Kind]) -> Kind | None:
        """Return the node's settings object of this class, which a feature has read from the inventory, or None."""
        return next((setting for setting in self.settings if isinstance(setting, kind)), None)


@dataclass(frozen=True)
class Configuration:
    """The part of the inventory that the failover rules need; the same on every node of one epoch."""

    epoch: int
    voters: tuple[str, ...]
    addresses: tuple[FloatingAddress, ...]
    timing: Timing = Timing()
    tie_breaker: bool = False
    """Two voters only: the gateway's answer to ARP counts as a third vote while the other voter is silent."""

    @cached_property
    def majority(self) -> int:
        """How many votes a holder needs. The gateway counts as a voter where it breaks the tie."""
        return votes_needed(self.electorate)

    @cached_property
    def electorate(self) -> frozenset[str]:
        """All who vote on an address: the voters, and the gateway if it breaks their tie."""
        return electorate_of(self.voters, tie_breaker=self.tie_breaker)

    def has_quorum(self, nodes: Iterable[str]) -> bool:
        """Tell whether these nodes can hold an address, provided that the gateway answers them."""
        return is_majority({*nodes, GATEWAY}, self.electorate)

    def find_address(self, name: str) -> FloatingAddress | None:
        """Return the floating address with this name, or None."""
        return _index_addresses(self.addresses).get(name)


@cache_by_identity
def _index_addresses(addresses: tuple[FloatingAddress, ...]) -> dict[str, FloatingAddress]:
    return {floating.name: floating for floating in addresses}


@frozen_dataclass
class WifiNetwork:
    """A Wi-Fi network that new cards join. Its passphrase is not in the inventory, since every node has a copy of that."""

    ssid: str
    """The network's name, 1 to 32 bytes of UTF-8."""
    secret: str | None = None
    """The file with its passphrase, in the directory of the cluster's secrets; None for an open network."""
    hidden: bool = False
    """Whether it does not announce its name."""


@frozen_dataclass
class System:
    """Settings for the operating system of every node. A setting that is None is left as it is on each of them."""

    time_zone: str | None = None
    """The name in the time zone database, such as `Europe/Berlin`."""
    locale: str | None = None
    """A locale such as `de_DE.UTF-8`."""
    wifi_country: str | None = None
    """The country code of ISO 3166, such as `DE`: without it a Pi keeps its Wi-Fi off."""
    packages: tuple[str, ...] = ()
    """Packages of the distribution to install besides those that picluster needs."""
    wifi: WifiNetwork | None = None
    """The network that new cards join; nodes that run already are not changed."""


@frozen_dataclass
class Inventory:
    """A whole cluster, as described in the user's file."""

    cluster: str
    nodes: tuple[Node, ...]
    configuration: Configuration
    subnet: IPNetwork | None = None
    gateway: IPAddress | None = None
    system: System = System()
    settings: tuple[object, ...] = ()
    """The settings that features read for the cluster: one value of each kind."""
    services: tuple[Service, ...] = ()
    backup: Backup | None = None
    """The settings for backups, or None if nothing is backed up."""

    def setting(self, kind: type[Kind]) -> Kind | None:
        """Return the cluster's settings object of this class, which a feature has read from the inventory, or None."""
        return next((setting for setting in self.settings if isinstance(setting, kind)), None)

    def services_of(self, address: str, run: RunMode | None = None) -> tuple[Service, ...]:
        """Return the services of this floating address. With `run`, return only those that run in that mode."""
        return tuple(service for service in self.services if service.address == address and run in (None, service.run))

    def candidates(self, service: Service) -> tuple[Node, ...]:
        """Return the nodes on which the service may run, regardless of their devices, memory and data."""
        floating = self.configuration.find_address(service.address) if service.address else None
        if floating is None:
            return tuple(node for node in self.nodes if node.role is Role.MEMBER)
        return tuple(node for node in self.nodes if node.name in floating.candidate_names)

    def node(self, name: str) -> Node | None:
        """Return the node with this name, or None."""
        return next((node for node in self.nodes if node.name == name), None)

    def locate(self, node: Node, heard: str) -> str:
        """Return the IP address at which to call a node, given the one at which its agent is heard. Each may be empty.

        The address in the inventory counts only while the node is not heard in that address's network.
        """
        if node.address is None or not heard:
            return heard or str(node.address or "")
        address = ipaddress.ip_address(heard.partition("%")[0])
        is_beside = address in self.subnet if self.subnet else address.version == node.address.version
        return heard if is_beside and not address.is_link_local else str(node.address)

    def interface(self, node: str, floating: FloatingAddress) -> str:
        """Return the network interface that is configured for the address on this node, or `AUTO`."""
        entry = self.node(node)
        return floating.interface if entry is None or entry.interface is None else entry.interface

    def list_fencing_targets(self, node: str) -> tuple[Node, ...]:
        """Return the nodes whose power this node may have to switch off: the other candidates of its addresses with
        `fence`."""
        rivals = {
            name
            for floating in self.configuration.addresses
            if floating.fence and node in floating.candidate_names
            for name in floating.candidate_names
        }
        return tuple(other for other in self.nodes if other.name in rivals - {node})

    @property
    def heartbeat_ns(self) -> int:
        """Time between two heartbeats to each peer."""
        return heartbeat_interval_ns(self.configuration.timing, len(self.nodes))

    @property
    def node_names(self) -> tuple[str, ...]:
        return tuple(node.name for node in self.nodes)
