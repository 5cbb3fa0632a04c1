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

from picluster.core.model.local_network import MdnsService, Neighbour, Uplink
from picluster.core.portable.host import LINUX
from picluster.core.portable.network import default_routes, neighbours
from picluster.errors import KernelError

DISCARD_PORT = 9
ARP_S = 0.5
SECOND_QUERY_S = 1.3
"""The kernel repeats a lost ARP query after a second (man 7 arp, retrans_time_ms)."""
ROUNDS = 3
LARGEST_SCANNED_NETWORK = 256
"""The largest network whose addresses are checked one by one: a home network."""


def find_uplink() -> Uplink | None:
    """Return the interface, own address and gateway of the IPv4 default route with the smallest metric; None if there is
    none. A route only counts if its gateway lies in a subnet of this machine."""
    for route in default_routes():
        for adapter in ifaddr.get_adapters():
            for adapter_ip in adapter.ips:
                if route.interface in (None, adapter.name) and isinstance(adapter_ip.ip, str):
                    address = ipaddress.IPv4Interface(f"{adapter_ip.ip}/{adapter_ip.network_prefix}")
                    if route.gateway in address.network:
                        return Uplink(adapter.name, address, route.gateway)
    return None


def list_nearby_addresses() -> tuple[ipaddress.IPv4Address, ...]:
    """Return every host address of this machine's own IPv4 networks that have at most 256 addresses."""
    return tuple(address for network in own_networks() for address in network.hosts())


def own_networks() -> list[ipaddress.IPv4Network]:
    """Return this machine's IPv4 networks that have at most 256 addresses, without the loopback."""
    networks = (
        ipaddress.IPv4Network(f"{adapter_ip.ip}/{adapter_ip.network_prefix}", strict=False)
        for adapter in ifaddr.get_adapters()
        for adapter_ip in adapter.ips
        if isinstance(adapter_ip.ip, str)
    )
    return sorted(
        {network for network in networks if not network.is_loopback and network.num_addresses <= LARGEST_SCANNED_NETWORK}
    )


def fill_neighbour_table(addresses: Collection[ipaddress.IPv4Address], seconds: float) -> None:
    """Have the kernel look up these addresses by ARP, which fills its neighbour table; waits until all are known, at most
    `seconds`. The machines receive one empty datagram at the discard port."""
    _probe_by_datagram(addresses, seconds)


def look_up_neighbours(services: Sequence[MdnsService]) -> tuple[Neighbour, ...]:
    """Return the neighbour table with these services' machines in it. An answer by multicast leaves no entry there."""
    addresses = {ipaddress.IPv4Address(host) for service in services for host in service.addresses if "." in host}
    fill_neighbour_table(addresses, ARP_S)
    return neighbours()


def find_occupied_addresses(
    interface: str, addresses: Sequence[ipaddress.IPv4Address], seconds: float
) -> tuple[frozenset[ipaddress.IPv4Address], bool]:
    """Return which of the addresses answer within `seconds`, and whether this process could send the ARP queries itself. If
    not, the kernel sends them, which finds machines behind a firewall as well."""
    if LINUX:
        with suppress(KernelError):
            return frozenset(_probe_by_arp(interface, addresses, seconds)), True
    return frozenset(_probe_by_datagram(addresses, max(seconds, SECOND_QUERY_S))), False


def _probe_by_arp(
    interface: str, addresses: Sequence[ipaddress.IPv4Address], seconds: float
) -> Collection[ipaddress.IPv4Address]:
    """Send ARP queries for `seconds`, and return the addresses that answer. Raises KernelError without permission for ARP,
    or if the interface has no own address."""
    from picluster.failover.system.arp_ndp import Neighbours  # noqa: PLC0415  only Linux has it

    own_address = _find_own_address(interface)
    if own_address is None:
        raise KernelError(f"{interface} has no IPv4 address to use as a source for ARP")
    answering: set[ipaddress.IPv4Address] = set()
    with closing(Neighbours()) as link:
        link.listen(interface, addresses)
        for _ in range(ROUNDS):
            for address in addresses:
                link.ask(interface, address, own_address)
            deadline = time.monotonic() + seconds / ROUNDS
            while (remaining_s := deadline - time.monotonic()) > 0:
                select.select(link.filenos(), [], [], remaining_s)
                senders = {message.address for message in link.receive_messages()}
                answering.update(address for address in addresses if address in senders)
    return answering


def _find_own_address(interface: str) -> ipaddress.IPv4Address | None:
    """Return an own IPv4 address of the interface, or None. It must have a network's prefix, which a floating address has
    not."""
    for adapter in ifaddr.get_adapters():
        for adapter_ip in adapter.ips:
            if (
                adapter.name == interface
                and isinstance(adapter_ip.ip, str)
                and adapter_ip.network_prefix < ipaddress.IPV4LENGTH
            ):
                return ipaddress.IPv4Address(adapter_ip.ip)
    return None


def _probe_by_datagram(addresses: Collection[ipaddress.IPv4Address], seconds: float) -> Collection[ipaddress.IPv4Address]:
    """Send an empty datagram to each address, and return those that are in the kernel's neighbour table within
    `seconds`."""
    for address in addresses:
        # One socket for each: datagrams that wait for ARP count as unsent, and would fill a single socket's buffer.
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp_socket, suppress(OSError):  # there may be no route
            udp_socket.sendto(b"", (str(address), DISCARD_PORT))
    deadline = time.monotonic() + seconds
    while True:
        answering = {neighbour.address for neighbour in neighbours()}.intersection(addresses)
        if len(answering) == len(addresses) or time.monotonic() >= deadline:
            return answering
        time.sleep(0.02)
