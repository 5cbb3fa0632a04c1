"""Detects which addresses the network's DHCP server would assign (RFC 2131), without taking one.

A discovery may request an address (RFC 2132 section 9.1). A server that can assign it offers it, unless another machine has
it. The client's MAC is random, so it has no reservation, and the offer expires.

It uses a packet socket (man 7 packet), since port 68 belongs to the system's client.
"""

from __future__ import annotations

import os
import select
import socket
import struct
import time
from collections.abc import Collection

ETH_P_IP = 0x0800
BROADCAST_MAC = b"\xff" * 6
IP = struct.Struct("!BBHHHBBH4s4s")
"""Version and length, service, total length, identification, fragment, hops, protocol, checksum, source and target."""
UDP = struct.Struct("!4H")
MESSAGE = struct.Struct("!4BIHH4s4s4s4s16s64s128s4s")
"""Operation, hardware type, its length, hops; transaction; seconds, flags; four addresses, the second is the offered one;
the client's MAC; server's name, file; and the cookie before the options (RFC 2131 section 2)."""
SERVER_PORT = 67
CLIENT_PORT = 68
REQUEST = 1
REPLY = 2
ETHERNET = 1
BROADCAST_FLAG = 0x8000
OPTIONS = b"\x63\x82\x53\x63"
DISCOVER = b"\x35\x01\x01"
OFFER = b"\x35\x01\x02"
REQUESTED_ADDRESS = b"\x32\x04"
END = b"\xff"
MIN_MESSAGE_BYTES = 300
"""Bytes of a message that every relay forwards (RFC 1542 section 2.1)."""


def request_dhcp_offers(interface: str, addresses: Collection[str], silence_s: float) -> dict[str, str]:
    """Ask the DHCP server for each address, and return the address that it offers, by the requested one.

    This ends after `silence_s` without an answer; unanswered requests are left out. Raises OSError, which is a
    PermissionError without CAP_NET_RAW.
    """
    pending = {int.from_bytes(os.urandom(4), "big"): requested for requested in addresses}
    offered: dict[str, str] = {}
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ETH_P_IP)) as link:
        link.bind((interface, ETH_P_IP))
        for transaction, requested in pending.items():
            link.sendto(_build_discover_packet(transaction, requested), (interface, ETH_P_IP, 0, 0, BROADCAST_MAC))
        deadline = time.monotonic() + silence_s
        while pending and (remaining_s := deadline - time.monotonic()) > 0 and select.select([link], [], [], remaining_s)[0]:
            transaction, address = _parse_offer(link.recv(2_048))
            if transaction in pending:
                offered[pending.pop(transaction)] = address
                deadline = time.monotonic() + silence_s
    return offered


def _build_discover_packet(transaction: int, address: str) -> bytes:
    """Return the IP packet of a DHCPDISCOVER that requests this address for a random MAC. `transaction` is the ID that the
    server repeats in its offer."""
    no_address = bytes(4)
    # Locally administered (IEEE 802, second bit), so it belongs to no device.
    mac = b"\x02" + os.urandom(5)
    head = (
        REQUEST,
        ETHERNET,
        len(mac),
        0,
        transaction,
        0,
        BROADCAST_FLAG,
        no_address,
        no_address,
        no_address,
        no_address,
        mac,
        b"",
        b"",
        OPTIONS,
    )
    message = MESSAGE.pack(*head) + DISCOVER + REQUESTED_ADDRESS + socket.inet_aton(address) + END
    message = message.ljust(MIN_MESSAGE_BYTES, b"\0")
    # The UDP checksum is optional in IPv4 (RFC 768).
    datagram = UDP.pack(CLIENT_PORT, SERVER_PORT, UDP.size + len(message), 0) + message
    fields = (0x45, 0, IP.size + len(datagram), 0, 0, 64, socket.IPPROTO_UDP)
    header = IP.pack(*fields, 0, no_address, b"\xff" * 4)
    return IP.pack(*fields, _compute_checksum(header), no_address, b"\xff" * 4) + datagram


def _parse_offer(packet: bytes) -> tuple[int, str]:
    """Return the transaction ID and the offered address of a DHCP offer, or -1 and an empty string for any other packet."""
    header_bytes = (packet[0] & 0xF) * 4 if packet else 0
    datagram = packet[header_bytes:]
    if len(datagram) < UDP.size + MESSAGE.size or packet[9] != socket.IPPROTO_UDP:
        return -1, ""
    message = datagram[UDP.size :]
    fields = MESSAGE.unpack_from(message)
    is_offer = UDP.unpack_from(datagram)[1] == CLIENT_PORT and fields[0] == REPLY and fields[-1] == OPTIONS
    return (fields[4], socket.inet_ntoa(fields[8])) if is_offer and OFFER in message[MESSAGE.size :] else (-1, "")


def _compute_checksum(header: bytes) -> int:
    """Return the checksum of an IP header (RFC 1071)."""
    total: int = sum(struct.unpack(f"!{len(header) // 2}H", header))
    total = (total & 0xFFFF) + (total >> 16)
    return ~(total + (total >> 16)) & 0xFFFF
