"""What the kernel leaves out of a netlink message is unknown, and not zero."""

from __future__ import annotations

import socket
import struct

from picluster.core.interfaces import LinkChanged, Observation
from picluster.core.system.network.addresses import Addresses
from picluster.core.system.network.links import (
    IFLA_ADDRESS,
    IFLA_IFNAME,
    INTERFACE,
    NETLINK_ROUTE,
    RTM_NEWLINK,
    Links,
    list_configured_addresses,
)
from picluster.core.system.network.netlink import NLM_F_DUMP_INTR, Netlink, encode_attribute, encode_message, encode_string
from tests.patience import until
from tests.support.isolation import isolated

IFLA_WIRELESS = 11
SCANNED = struct.pack("=HH12x", 16, 0x8B19)
"""struct iw_event: SIOCGIWSCAN, the results of a scan are there."""
TO_LISTENERS = (0, 1)
"""Anybody's port, RTMGRP_LINK."""
FLAGS_AT = 6
RUNNING, WITHOUT_CARRIER = 0x11043, 0x1003


def notify(name: str, flags: int, *inner: bytes) -> None:
    """Tell all listeners of rtnetlink what the kernel tells them, by the same multicast group."""
    body = INTERFACE.pack(socket.AF_UNSPEC, 1, socket.if_nametoindex(name), flags, 0) + b"".join(inner)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_ROUTE) as kernel:
        kernel.sendto(encode_message(RTM_NEWLINK, 0, body), TO_LISTENERS)


@isolated
def test_a_wifi_scan_does_not_take_the_link_away() -> None:
    with Links() as links:
        links.add_veth("wlan0", "far")
        links.up("wlan0")
        links.up("far")
        until(lambda: links.state("wlan0").up, "the link has a carrier")
        addresses = Addresses()
        addresses.watch("wlan0")
        addresses.observations()
        scanned = encode_attribute(IFLA_WIRELESS, SCANNED)
        # The last one is noticed, so those before it have been read.
        notify("wlan0", RUNNING, encode_string(IFLA_IFNAME, "wlan0"), scanned)
        notify("wlan0", RUNNING, scanned)
        notify("wlan0", RUNNING, encode_attribute(IFLA_ADDRESS, bytes(6)))
        notify("wlan0", WITHOUT_CARRIER, encode_string(IFLA_IFNAME, "wlan0"), scanned)
        seen: list[Observation] = []
        until(lambda: seen.extend(addresses.observations()) or bool(seen), "the lost carrier is noticed")
        assert seen == [LinkChanged("wlan0", up=False)]


class Interrupted(Netlink):
    """Its first dumps come with the kernel's mark that something has changed meanwhile."""

    def __init__(self, dumps: int) -> None:
        super().__init__(NETLINK_ROUTE)
        self.asked, self.interrupted = 0, dumps
        self._socket, self._true = self, self._socket

    def send(self, data: bytes) -> None:
        self.asked += 1
        self._true.send(data)

    def recv(self, size: int) -> bytes:
        data = bytearray(self._true.recv(size))
        if self.asked <= self.interrupted:
            data[FLAGS_AT] |= NLM_F_DUMP_INTR
        return bytes(data)


@isolated
def test_a_dump_during_which_something_changed_is_asked_for_again() -> None:
    with Links() as links:
        links.add_veth("eth0", "far")
        links.up("eth0")
        links.add_address("eth0", "10.77.0.1/24")
        asking = Interrupted(dumps=2)
        assert "10.77.0.1/24" in [str(found.interface) for found in list_configured_addresses(asking)]
        assert asking.asked == 3
