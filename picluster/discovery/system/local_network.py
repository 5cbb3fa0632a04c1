"""Reads the kernel's view of the local network, and checks which addresses are in use.

Addresses are checked by ARP, from this machine's own address: some access points mistake the sender of a probe from 0.0.0.0
(RFC 5227) for the address's owner, and send its traffic there. That needs Linux and CAP_NET_RAW. Otherwise the kernel
sends the ARP query: a datagram goes to the address's discard port, and the neighbour table then shows whether a machine has
answered. IPv4 only.
"""

from __future__ import annotations

import ipaddress
import select
import socket
import time
from collections.abc import Collection, Sequence
from contextlib import closing, suppress

import ifaddr

from picluster.core.model.local_network import Uplink
from picluster.core.portable.host import LINUX
from picluster.core.portable.network import default_routes, neighbours
from picluster.errors import KernelError

DISCARD_PORT = 9
SECOND_QUERY_S = 1.3
"""The kernel repeats a lost ARP query after a second (man 7 arp, retrans_time_ms)."""
ROUNDS = 3
MOST_NEAR = 256
"""The largest network whose addresses are checked one by one: a home network."""


def uplink() -> Uplink | None:
    """The connection of the default route with the smallest metric; None without one."""
    for route in default_routes():
        for adapter in ifaddr.get_adapters():
            for own in adapter.ips:
                if route.interface in (None, adapter.name) and isinstance(own.ip, str):
                    address = ipaddress.IPv4Interface(f"{own.ip}/{own.network_prefix}")
                    if route.gateway in address.network:
                        return Uplink(adapter.name, address, route.gateway)
    return None


def near() -> tuple[ipaddress.IPv4Address, ...]:
    """All possible addresses of other machines in this machine's own networks, except for large ones."""
    return tuple(address for network in own_networks() for address in network.hosts())


def own_networks() -> list[ipaddress.IPv4Network]:
    """Except for large ones."""
    networks = (
        ipaddress.IPv4Network(f"{own.ip}/{own.network_prefix}", strict=False)
        for adapter in ifaddr.get_adapters()
        for own in adapter.ips
        if isinstance(own.ip, str)
    )
    return sorted({network for network in networks if not network.is_loopback and network.num_addresses <= MOST_NEAR})


def nudge(addresses: Collection[ipaddress.IPv4Address], seconds: float) -> None:
    """Have the kernel look up these addresses by ARP, which fills its neighbour table; waits until all are known, at most
    `seconds`. The machines receive one empty datagram at the discard port."""
    _poked(addresses, seconds)


def occupied(
    interface: str, addresses: Sequence[ipaddress.IPv4Address], seconds: float
) -> tuple[frozenset[ipaddress.IPv4Address], bool]:
    """The addresses that are in use, as far as they answer within `seconds`; and whether they were checked by our own ARP
    queries. Otherwise the kernel's ARP queries find machines behind a firewall as well."""
    if LINUX:
        with suppress(KernelError):
            return frozenset(_asked(interface, addresses, seconds)), True
    return frozenset(_poked(addresses, max(seconds, SECOND_QUERY_S))), False


def _asked(interface: str, addresses: Sequence[ipaddress.IPv4Address], seconds: float) -> Collection[ipaddress.IPv4Address]:
    """Raises KernelError without permission for ARP, and if this machine has no own address there."""
    from picluster.failover.system.arp_ndp import Neighbours  # noqa: PLC0415  only Linux has it

    own = _own_address(interface)
    if own is None:
        raise KernelError(f"{interface} has no own IPv4 address as a source for ARP")
    found: set[ipaddress.IPv4Address] = set()
    with closing(Neighbours()) as link:
        link.listen(interface, addresses)
        for _ in range(ROUNDS):
            for address in addresses:
                link.ask(interface, address, own)
            deadline = time.monotonic() + seconds / ROUNDS
            while (left := deadline - time.monotonic()) > 0:
                select.select(link.filenos(), [], [], left)
                heard = {speech.address for speech in link.heard()}
                found.update(address for address in addresses if address in heard)
    return found


def _own_address(interface: str) -> ipaddress.IPv4Address | None:
    """An own address on the interface, with a network's prefix, which a floating address has not."""
    for adapter in ifaddr.get_adapters():
        for own in adapter.ips:
            if adapter.name == interface and isinstance(own.ip, str) and own.network_prefix < ipaddress.IPV4LENGTH:
                return ipaddress.IPv4Address(own.ip)
    return None


def _poked(addresses: Collection[ipaddress.IPv4Address], seconds: float) -> Collection[ipaddress.IPv4Address]:
    for address in addresses:
        # One socket for each: datagrams that wait for ARP count as unsent, and would fill a single socket's buffer.
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as own, suppress(OSError):  # there may be no route
            own.sendto(b"", (str(address), DISCARD_PORT))
    deadline = time.monotonic() + seconds
    while True:
        found = {neighbour.address for neighbour in neighbours()}.intersection(addresses)
        if len(found) == len(addresses) or time.monotonic() >= deadline:
            return found
        time.sleep(0.02)
