"""Reads and writes the kernel's neighbour table, which has the hardware addresses for IP addresses (man 7 rtnetlink; man 7
arp; linux/neighbour.h).

An entry is *warm* for some time after the neighbour was confirmed; a *stale* one is used as well, and checked only some
seconds later.
"""

from __future__ import annotations

import enum
import ipaddress
import socket
import struct

from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.core.system.network.netlink import (
    NLM_F_CREATE,
    NLM_F_DUMP,
    NLM_F_REPLACE,
    Netlink,
    encode_attribute,
    parse_attributes,
)

NETLINK_ROUTE = 0
RTM_NEWNEIGH = 28
RTM_GETNEIGH = 30
NDA_DST = 1
NDA_LLADDR = 2
NEIGHBOUR = struct.Struct("=BxxxiHBB")
"""struct ndmsg: family, index of the interface, state, flags, type."""


class NeighbourState(enum.Enum):
    """The state of an entry (NUD_…)."""

    WARM = 0x02
    STALE = 0x04


class NeighbourTable:
    """The neighbour table of one interface of one machine."""

    def __init__(self, machine: NetworkNamespace, interface: str = "eth0") -> None:
        with machine.enter():
            self._index = socket.if_nametoindex(interface)
            self._netlink = Netlink(NETLINK_ROUTE)

    def set_entry(self, address: str, mac: str, state: NeighbourState) -> None:
        ip = ipaddress.ip_address(address)
        body = NEIGHBOUR.pack(_address_family_of(ip.version), self._index, state.value, 0, 0)
        body += encode_attribute(NDA_DST, ip.packed) + encode_attribute(NDA_LLADDR, bytes.fromhex(mac.replace(":", "")))
        self._netlink.ask(RTM_NEWNEIGH, NLM_F_CREATE | NLM_F_REPLACE, body)

    def mac_of(self, address: str) -> str:
        """Return the hardware address that the table has for this IP address, or an empty string if it has none."""
        ip = ipaddress.ip_address(address)
        for answer in self._netlink.ask(
            RTM_GETNEIGH, NLM_F_DUMP, NEIGHBOUR.pack(_address_family_of(ip.version), 0, 0, 0, 0)
        ):
            _, index, _, _, _ = NEIGHBOUR.unpack_from(answer.body)
            entry_attributes = parse_attributes(answer.body[NEIGHBOUR.size :])
            if (
                index == self._index
                and bytes(entry_attributes.get(NDA_DST, b"")) == ip.packed
                and NDA_LLADDR in entry_attributes
            ):
                return entry_attributes[NDA_LLADDR].hex(":")
        return ""

    def close(self) -> None:
        self._netlink.close()


def _address_family_of(ip_version: int) -> int:
    return socket.AF_INET if ip_version == 4 else socket.AF_INET6
