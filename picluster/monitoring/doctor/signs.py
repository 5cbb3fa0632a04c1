"""What a node is asked to probe for `doctor`, and what it answers. Both ends use these values."""

from __future__ import annotations

from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.vitals.card_usage import CardUser
from picluster.provision.facts import Facts


@frozen_dataclass
class ProbeTargets:
    """All addresses are IPv4."""

    addresses: tuple[str, ...] = ()
    """Those of the cluster, which are asked for by ARP."""
    floating: tuple[str, ...] = ()
    """Those that must not be in a node's network settings."""
    ranged: tuple[str, ...] = ()
    """Those that are requested from the DHCP server. That takes seconds, so only one node does it."""
    shared: tuple[str, ...] = ()
    """Folders that other machines can write to, which are searched for SQLite databases."""


@frozen_dataclass
class ArpReply:
    """An answer by ARP: the machine that claims an address."""

    address: str
    mac: str


@frozen_dataclass
class ArpProbe:
    """Which addresses were asked for by ARP on one link, and the answers."""

    interface: str
    asked: tuple[str, ...]
    heard: tuple[ArpReply, ...]


@frozen_dataclass
class DhcpProbe:
    """What the DHCP server offered when a node requested a floating address, or its neighbours."""

    address: str
    """The floating address."""
    wished: tuple[str, ...]
    """The addresses that the node requested."""
    offered: tuple[str, ...]
    """The address that was offered for each request; an empty string where no answer came."""


@frozen_dataclass
class PowerSaving:
    """Whether a Wi-Fi interface saves power; None: unknown."""

    interface: str
    on: bool | None


@frozen_dataclass
class FixedAddress:
    """A configuration file that gives a node a floating address permanently."""

    file: str
    address: str


@frozen_dataclass
class SecurityUpdates:
    """How many security updates are pending on a node, and how long ago apt counted them."""

    count: int
    age_s: float


@frozen_dataclass
class Signs:
    """What `picluster.monitoring.remote.diagnostics` found."""

    answers: tuple[ArpProbe, ...] | None = None
    """The ARP probe of each interface; None if the node program may not send ARP."""
    wishes: tuple[DhcpProbe, ...] | None = ()
    """The DHCP probes, which only one node makes; None if the node program may not ask the DHCP server."""
    power_saving: tuple[PowerSaving, ...] = ()
    bootloader: str | None = None
    """The settings in a Pi's EEPROM, a line `NAME=value` each; None where the firmware does not report them."""
    network_manager: str | None = None
    """NetworkManager's configuration, all its files joined."""
    fixed: tuple[FixedAddress, ...] = ()
    resolver: str = ""
    """The DNS servers that the node asks, as a resolv.conf (man 5 resolv.conf)."""
    dns_by_ipv6: str | None = None
    """The DNS servers that NetworkManager got by IPv6, a line `IP6.DNS[1]:ADDRESS` each; None where it does not run."""
    dns_devices: str | None = None
    """The MACs of devices that asked the node for names, as `nft` lists them; None where nobody counts."""
    databases: tuple[str, ...] = ()
    """SQLite databases on folders that the node shares at the moment."""
    card_users: tuple[CardUser, ...] = ()
    """What takes the most space on the node's card, if the card is nearly full."""
    card_written_bytes: int | None = None
    """What was written to its SD card since the boot; None if it has none."""
    security_updates: SecurityUpdates | None = None
    """The pending security updates; None if apt has not counted them."""
    status: dict[str, Any] | None = None
    """The status of its agent, which may have another version; None if none answers."""


@frozen_dataclass
class Examination:
    facts: Facts
    signs: Signs
