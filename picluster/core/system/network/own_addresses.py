"""Reads this machine's addresses by interface, and reports that they may have changed.

Linux reports every change of an address or a link to netlink sockets of certain groups (rtnetlink(7)), so no polling is
needed. Messages about floating addresses are skipped, since a holder renews them all the time.
"""

from __future__ import annotations

import ipaddress
import socket
import struct
from collections.abc import Collection

import ifaddr

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import IPAddress
from picluster.core.model.local_network import is_container_bridge
from picluster.core.portable.host import LINUX, WINDOWS
from picluster.core.system.network.netlink import NLM_F_DUMP, Message, Netlink, parse_attributes

# linux/netlink.h, linux/rtnetlink.h, linux/if_link.h, linux/if_addr.h, linux/if.h
NETLINK_ROUTE = 0
RTNLGRP_LINK = 1
RTNLGRP_IPV4_IFADDR = 5
RTNLGRP_IPV6_IFADDR = 9
RTM_GETLINK = 18
RTM_NEWADDR = 20
RTM_DELADDR = 21
IFLA_IFNAME = 3
IFLA_MASTER = 10
IFA_ADDRESS = 1
IFA_LOCAL = 2
IFF_RUNNING = 0x40
INTERFACE = struct.Struct("=BxHiII")
"""struct ifinfomsg: family, hardware type, index, flags, which flags to change."""
ADDRESS_BYTES = 8
"""Length of struct ifaddrmsg."""


@frozen_dataclass
class OwnInterface:
    """An interface with a carrier, and its usable addresses in the kernel's order."""

    name: str
    addresses: tuple[IPAddress, ...]


def list_own_interfaces(selectors: Collection[str], leave_out: Collection[IPAddress]) -> tuple[OwnInterface, ...]:
    """Return this machine's interfaces that have a carrier and an address, without the addresses in `leave_out`.

    `selectors` contains names of interfaces, or addresses (link-local ones with or without their zone), which select their
    interface with only these addresses. Empty: every interface except the loopback, the bridges of containers, and ports
    of bridges (each container has one) that only have a link-local address.

    Raises OSError if the system's addresses cannot be read.
    """
    selection = frozenset(selectors)
    down, ports = _find_down_links_and_bridge_ports()
    addresses_by_name: dict[str, tuple[IPAddress, ...]] = {}
    for adapter in ifaddr.get_adapters():
        # An alias such as eth0:1 is a label of old tools; its interface is eth0. On Windows, `name` is a long identifier.
        name = (str(adapter.ips[0].nice_name) if WINDOWS and adapter.ips else adapter.name).partition(":")[0]
        usable_addresses = [
            address for ip in adapter.ips if (address := _parse_usable_address(ip)) is not None and address not in leave_out
        ]
        addresses_by_name[name] = addresses_by_name.get(name, ()) + tuple(
            address for address in usable_addresses if _is_selected(name, address, selection)
        )
    unused_names = down | {
        name for name in ports - selection if all(address.is_link_local for address in addresses_by_name.get(name, ()))
    }
    return tuple(
        OwnInterface(name, addresses)
        for name, addresses in addresses_by_name.items()
        if addresses and name not in unused_names
    )


def list_own_subnets(selectors: Collection[str] = ()) -> set[ipaddress.IPv4Network | ipaddress.IPv6Network]:
    """Return the subnets of `list_own_interfaces`, without link-local ones: macOS has those even when it is offline."""
    own = {address for interface in list_own_interfaces(selectors, ()) for address in interface.addresses}
    assigned = (
        ipaddress.ip_interface((ip.ip if isinstance(ip.ip, str) else ip.ip[0], ip.network_prefix))
        for adapter in ifaddr.get_adapters()
        for ip in adapter.ips
    )
    return {address.network for address in assigned if address.ip in own and not address.ip.is_link_local}


def _is_selected(name: str, address: IPAddress, selection: frozenset[str]) -> bool:
    """Tell whether the selection names this interface or address. An empty one selects all but the loopback and the bridges
    of containers."""
    if selection:
        return not selection.isdisjoint((name, str(address), f"{address}%{name}"))
    return not address.is_loopback and not is_container_bridge(name)


def _parse_usable_address(ip: ifaddr.IP) -> IPAddress | None:
    """Return an adapter's address, or None if no socket can be bound to it yet.

    IPv6's duplicate address detection (RFC 4862 section 5.4) takes a second or two, and its end is reported as a change.
    Windows also lists addresses of unplugged adapters.
    """
    if isinstance(ip.ip, str) and not WINDOWS:
        return ipaddress.ip_address(ip.ip)
    host, *ipv6_fields = (ip.ip,) if isinstance(ip.ip, str) else ip.ip
    try:
        with socket.socket(socket.AF_INET6 if ipv6_fields else socket.AF_INET, socket.SOCK_DGRAM) as test_socket:
            test_socket.bind((host, 0, *ipv6_fields))
    except OSError:  # a sandbox may list IPv6 addresses, and refuse such sockets
        return None
    return ipaddress.ip_address(str(host))


def _find_down_links_and_bridge_ports() -> tuple[set[str], set[str]]:
    """Return the names of the interfaces without a carrier, and of the ports of bridges and similar devices. Both are empty
    except on Linux."""
    down: set[str] = set()
    ports: set[str] = set()
    if not LINUX:
        return down, ports
    with Netlink(NETLINK_ROUTE) as netlink:
        answers = netlink.ask(RTM_GETLINK, NLM_F_DUMP, INTERFACE.pack(socket.AF_UNSPEC, 0, 0, 0, 0))
    for answer in answers:
        payloads = parse_attributes(answer.body[INTERFACE.size :])
        name = bytes(payloads[IFLA_IFNAME]).rstrip(b"\0").decode()
        if not INTERFACE.unpack_from(answer.body)[3] & IFF_RUNNING:
            down.add(name)
        if IFLA_MASTER in payloads:
            ports.add(name)
    return down, ports


class AddressWatch:
    """Reports that addresses or links may have changed."""

    def __init__(self) -> None:
        """Subscribe to the kernel's notifications of links and addresses. Raises OSError if there is no netlink."""
        if not LINUX:
            raise OSError("only Linux has netlink")
        self._netlink = Netlink(NETLINK_ROUTE, (RTNLGRP_LINK, RTNLGRP_IPV4_IFADDR, RTNLGRP_IPV6_IFADDR))

    def fileno(self) -> int:
        return self._netlink.fileno()

    def has_changed(self, leave_out: Collection[IPAddress]) -> bool:
        """Read the waiting notifications, and tell whether a link or an address that is not left out may have changed."""
        packed = {address.packed for address in leave_out}
        try:
            return any(self._is_relevant(message, packed) for message in self._netlink.receive_pending())
        except OSError:
            return True  # ENOBUFS: notifications were lost, so anything may have changed

    def close(self) -> None:
        self._netlink.close()

    def _is_relevant(self, message: Message, leave_out: Collection[bytes]) -> bool:
        """Tell whether a notification is about anything other than an address that is left out."""
        if message.kind not in (RTM_NEWADDR, RTM_DELADDR):
            return True
        payloads = parse_attributes(message.body[ADDRESS_BYTES:])
        return bytes(payloads.get(IFA_LOCAL, payloads.get(IFA_ADDRESS, b""))) not in leave_out
