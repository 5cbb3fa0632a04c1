"""What a machine finds on its local network. None of it is authenticated: any machine may have sent it."""

from __future__ import annotations

import enum
import ipaddress
import re
from collections.abc import Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.inventory import Role

CONTAINER_BRIDGE = re.compile(r"(?:cni-)?podman\d+|docker\d+|docker_gwbridge|br-[0-9a-f]{12}")


def is_container_bridge(interface: str) -> bool:
    """Tell whether Podman or Docker has made this interface. It leads to no other machine, and many have its address."""
    return CONTAINER_BRIDGE.fullmatch(interface) is not None


def is_wireless(interface: str) -> bool:
    """Judge by the name: `wlan0`, or `wl…` as in man 7 systemd.net-naming-scheme."""
    return interface.startswith("wl")


def is_ethernet(interface: str) -> bool:
    """Judge by the name: `eth0`, or `en…` as in man 7 systemd.net-naming-scheme."""
    return interface.startswith(("eth", "en"))


@frozen_dataclass
class MdnsService:
    """A service that was announced by mDNS."""

    kind: str
    """The type, such as `_workstation._tcp`. It is empty if a machine only answered a query for its name."""
    instance: str
    """The name without the type, such as `pi1 [dc:a6:32:01:02:03]`."""
    host: str
    """The host name, such as `pi1.local`."""
    addresses: tuple[str, ...]
    """The host's IP addresses, except link-local ones."""
    port: int
    text: bytes = b""
    """The data of its TXT record."""


@frozen_dataclass
class DiscoveredAgent:
    """An agent announced by mDNS. The announcement is not authenticated, and the agent may have ended since."""

    node: str
    cluster: str
    role: Role
    version: str
    endpoints: tuple[Endpoint, ...]
    """Empty when it withdrew its announcement."""
    incarnation: int = 0
    """The run of the node's agent: it distinguishes a restart from two machines with the same name. 0 where it is not
    known."""


@frozen_dataclass
class Neighbour:
    """A machine that has answered on a link: an entry of the kernel's neighbour table."""

    address: ipaddress.IPv4Address
    mac: str
    """The MAC address, such as `dc:a6:32:01:02:03`."""


@frozen_dataclass
class NetworkInterface:
    """An interface of this machine."""

    name: str
    up: bool
    """Whether it is enabled and has a carrier."""
    addresses: tuple[ipaddress.IPv4Interface | ipaddress.IPv6Interface, ...] = ()


@frozen_dataclass
class Uplink:
    """The interface of the machine's default route."""

    interface: str
    address: ipaddress.IPv4Interface
    """The machine's own address there, with the length of the prefix."""
    gateway: ipaddress.IPv4Address


class Echo(enum.Enum):
    """The result of an mDNS query that this machine sent to itself."""

    HEARD = "heard"
    LOST = "lost"
    """The query was sent, and did not come back."""
    UNSENT = "unsent"
    HELD = "held"
    """Another program uses the port."""


@frozen_dataclass
class MdnsReception:
    """Whether this machine receives mDNS on one of its interfaces."""

    interface: str
    echo: Echo
    why: str = ""
    """The kernel's error, where the query could not be sent."""


def suggest_floating_addresses(subnet: str, taken: Sequence[str], most: int) -> tuple[ipaddress.IPv4Address, ...]:
    """Return up to `most` addresses of the subnet that suit as a floating address and are not `taken`, the best first.

    They are high in the subnet, above what DHCP servers usually assign, but not the very last one, which some routers use.
    There are none if `subnet` is no IPv4 subnet, or a very small one.
    """
    try:
        network = ipaddress.IPv4Network(subnet)
    except ValueError:
        return ()
    current = int(network.broadcast_address) - 2
    lowest = int(network.network_address) + max(2, network.num_addresses // 2)
    suggestions: list[ipaddress.IPv4Address] = []
    while current >= lowest and len(suggestions) < most:
        if str(address := ipaddress.IPv4Address(current)) not in taken:
            suggestions.append(address)
        current -= 1
    return tuple(suggestions)
