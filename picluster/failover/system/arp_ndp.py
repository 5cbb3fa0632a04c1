"""Sends and receives ARP (RFC 826, RFC 5227) and neighbour discovery (RFC 4861) as raw frames (man 7 packet).

After an announcement, neighbours send the address's traffic here at once, instead of after their cache entry has expired.
Some systems only accept gratuitous ARP requests and some only replies, so both are sent (RFC 5944 section 4.6). For IPv6 an
unsolicited neighbour advertisement with the override flag is sent (RFC 4861 section 7.2.6).

An idle machine's agent must not wake for other traffic, so a kernel filter (classic BPF; Documentation/networking/filter)
passes only frames about addresses that are held or probed here, and the gateway's answers. A socket for a single protocol
does not receive the machine's own frames.
"""

from __future__ import annotations

import errno
import fcntl
import ipaddress
import socket
import struct
from collections.abc import Collection, Iterable
from contextlib import ExitStack
from dataclasses import dataclass, field

from picluster.core.frozen import frozen_dataclass
from picluster.core.interfaces import ALL_DESCRIPTORS
from picluster.core.model.inventory import IPAddress
from picluster.core.system.network.bpf import (
    JUMP_IF_EQUAL,
    LOAD_BYTE,
    LOAD_WORD,
    PASS,
    REFUSE,
    attach_filter,
    encode_instruction,
)
from picluster.errors import KernelError

ETH_P_ARP = 0x0806
ETH_P_IPV6 = 0x86DD
BROADCAST = b"\xff" * 6
NO_MAC = bytes(6)
ARP = struct.Struct("!HHBBH6s4s6s4s")
"""Hardware and protocol type, their lengths, operation; sender's MAC and address; target's MAC and address."""
ARP_OF_IPV4 = struct.pack("!HHBB", 1, 0x0800, 6, 4)
"""The beginning of every ARP message for IPv4 on Ethernet."""
ARP_REQUEST = 1
ARP_REPLY = 2
# Offsets in an Ethernet frame.
ARP_AT = 14
ARP_SENDER_AT = 28

ICMPV6 = 58
NEIGHBOUR_SOLICITATION = 135
NEIGHBOUR_ADVERTISEMENT = 136
OVERRIDE = 0x20000000
# Options of neighbour discovery (RFC 4861 section 4.6.1).
SOURCE_MAC = 1
TARGET_MAC = 2
# Offsets in an Ethernet frame with IPv6 and ICMPv6; neighbour discovery is never fragmented (RFC 6980).
NEXT_HEADER_AT = 20
TYPE_AT = 54
TARGET_AT = 62

SIOCGIFINDEX = 0x8933
INTERFACE_REQUEST = struct.Struct("=15sxi20x")
"""struct ifreq: the interface's name, its index, and unused space (40 bytes; 32 on a 32-bit machine)."""
ALL_NODES = ipaddress.IPv6Address("ff02::1")
LONGEST_JUMP = 255
MOST_AT_ONCE = 64
"""The most frames that one `receive_messages` reads from a socket, so that a flood cannot delay the renewal of a lease."""
FRAME_LOST_ERRNOS = (errno.ENETDOWN, errno.ENOBUFS, errno.EAGAIN)
"""Errors that only lose the frame: the interface is down, or a queue is full. A link that is down is reported by
`LinkChanged`."""


@frozen_dataclass
class NeighbourMessage:
    """A neighbour's message that it has the address."""

    interface: str
    address: IPAddress
    mac: str
    answer: bool
    """Whether it is an answer to this machine's query."""


# --- frames -------------------------------------------------------------------------------------------------------------


def build_ethernet_frame(target: bytes, source: bytes, protocol: int, payload: bytes) -> bytes:
    """Return a frame from the MAC `source` to the MAC `target`, with `protocol` as its EtherType."""
    return target + source + protocol.to_bytes(2, "big") + payload


def build_arp_frame(operation: int, mac: bytes, sender: bytes, target_mac: bytes, target: bytes) -> bytes:
    """Return a broadcast Ethernet frame with an ARP request or reply. `mac` is the sender's, and `sender` and `target` are
    packed IPv4 addresses. `target_mac` only fills ARP's field, and does not address the frame."""
    return build_ethernet_frame(
        BROADCAST, mac, ETH_P_ARP, ARP.pack(1, 0x0800, 6, 4, operation, mac, sender, target_mac, target)
    )


def build_discovery_frame(mac: bytes, source: ipaddress.IPv6Address, target: ipaddress.IPv6Address, message: bytes) -> bytes:
    """Return an Ethernet frame that carries a neighbour discovery message to a multicast group, with hop limit 255 and the
    checksum of RFC 8200 section 8.1. `mac` is the sender's, and `target` is the group."""
    pseudo_header = source.packed + target.packed + struct.pack("!II", len(message), ICMPV6)
    message = message[:2] + _compute_checksum(pseudo_header + message).to_bytes(2, "big") + message[4:]
    header = struct.pack("!IHBB", 6 << 28, len(message), ICMPV6, 255) + source.packed + target.packed
    return build_ethernet_frame(b"\x33\x33" + target.packed[12:], mac, ETH_P_IPV6, header + message)


def _compute_checksum(data: bytes) -> int:
    """Return the 16-bit Internet checksum of an even number of bytes."""
    total: int = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total > 0xFFFF:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF


def _encode_mac_option(kind: int, mac: bytes) -> bytes:
    """Return the neighbour discovery option that carries a source or target MAC."""
    return bytes([kind, 1]) + mac


def build_advertisement(mac: bytes, address: ipaddress.IPv6Address) -> bytes:
    """Return the frame of an unsolicited neighbour advertisement with the override flag, to all nodes. It is sent from
    `mac`, and says that `address` is at that MAC."""
    message = (
        struct.pack("!BBHI", NEIGHBOUR_ADVERTISEMENT, 0, 0, OVERRIDE) + address.packed + _encode_mac_option(TARGET_MAC, mac)
    )
    return build_discovery_frame(mac, address, ALL_NODES, message)


def build_solicitation(mac: bytes, source: ipaddress.IPv6Address, target: ipaddress.IPv6Address) -> bytes:
    """Return the frame that asks who has `target`, sent to its solicited-node group (RFC 4291 section 2.7.1).

    From `::` it is a probe of duplicate address detection, which must not contain the sender's MAC (RFC 4862 section 5.4.2).
    """
    group = ipaddress.IPv6Address(int(ipaddress.IPv6Address("ff02::1:ff00:0")) | int(target) & 0xFFFFFF)
    option = b"" if source.is_unspecified else _encode_mac_option(SOURCE_MAC, mac)
    message = struct.pack("!BBHI", NEIGHBOUR_SOLICITATION, 0, 0, 0) + target.packed + option
    return build_discovery_frame(mac, source, group, message)


# --- the filter in the kernel -------------------------------------------------------------------------------------------


def _build_arp_filter(addresses: Iterable[IPAddress]) -> bytes:
    """Return a BPF program that passes ARP requests and replies whose sender has one of these addresses."""
    return _match_last_word(ARP_SENDER_AT, addresses)


def _build_discovery_filter(addresses: Iterable[IPAddress]) -> bytes:
    """Return a BPF program that passes neighbour advertisements whose target ends like one of these addresses."""
    program = b""
    for offset, expected_byte in ((NEXT_HEADER_AT, ICMPV6), (TYPE_AT, NEIGHBOUR_ADVERTISEMENT)):
        program += encode_instruction(LOAD_BYTE, offset) + encode_instruction(JUMP_IF_EQUAL, expected_byte, 1, 0) + REFUSE
    return program + _match_last_word(TARGET_AT + 12, addresses)


def _match_last_word(offset: int, addresses: Iterable[IPAddress]) -> bytes:
    """Return the end of a BPF program that passes a frame with the last four bytes of one of the addresses at `offset`.

    Each address takes one instruction, since the old and the new program together have to fit into net.core.optmem_max.
    Before Linux 6.8, that is 10,240 bytes on a 32-bit Pi.
    """
    words = [int.from_bytes(address.packed[-4:], "big") for address in addresses]
    if len(words) > LONGEST_JUMP:
        return PASS
    jumps = (encode_instruction(JUMP_IF_EQUAL, word, len(words) - number) for number, word in enumerate(words))
    return encode_instruction(LOAD_WORD, offset) + b"".join(jumps) + REFUSE + PASS


# --- sockets ------------------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class RawSocket:
    """The raw socket for one protocol on one interface."""

    index: int
    socket: socket.socket
    addresses: set[IPAddress] = field(default_factory=set)

    @property
    def mac(self) -> bytes:
        return bytes(self.socket.getsockname()[4])


class Neighbours:
    """Sends and receives ARP and neighbour discovery on all interfaces that need them."""

    def __init__(self) -> None:
        self._sockets: dict[tuple[str, int], RawSocket] = {}
        self._filenos: tuple[int, ...] = ()

    def filenos(self) -> tuple[int, ...]:
        return self._filenos

    def listen(self, interface: str, addresses: Iterable[IPAddress]) -> None:
        """Set the interface's filters to receive messages about exactly these addresses. Raises KernelError."""
        all_addresses = set(addresses)
        for version in (4, 6):
            version_addresses = {address for address in all_addresses if address.version == version}
            raw_socket = self._sockets.get((interface, version))
            if raw_socket is None or not version_addresses <= raw_socket.addresses:
                # Removing addresses needs no interface, which may be gone.
                raw_socket = self._ensure_socket(interface, version) if version_addresses else None
            if raw_socket is not None and raw_socket.addresses != version_addresses:
                self._attach_filter(raw_socket, version, version_addresses)

    def announce(self, interface: str, address: IPAddress) -> None:
        """Announce the address once, by gratuitous ARP or a neighbour advertisement. Raises KernelError if there is no such
        interface."""
        raw_socket = self._ensure_socket(interface, address.version)
        if isinstance(address, ipaddress.IPv6Address):
            self._send_frame(raw_socket, build_advertisement(raw_socket.mac, address))
        else:
            self._send_frame(
                raw_socket, build_arp_frame(ARP_REQUEST, raw_socket.mac, address.packed, NO_MAC, address.packed)
            )
            self._send_frame(
                raw_socket, build_arp_frame(ARP_REPLY, raw_socket.mac, address.packed, raw_socket.mac, address.packed)
            )

    def ask(self, interface: str, target: IPAddress, source: IPAddress) -> None:
        """Ask the network who has `target`, from this machine's own address `source`. Some access points mistake the sender
        of a probe from 0.0.0.0 (RFC 5227 section 2.1.1) for the address's owner, and send its traffic there."""
        raw_socket = self._ensure_socket(interface, target.version)
        if isinstance(target, ipaddress.IPv4Address):
            self._send_frame(raw_socket, build_arp_frame(ARP_REQUEST, raw_socket.mac, source.packed, NO_MAC, target.packed))
        else:
            self._send_frame(raw_socket, build_solicitation(raw_socket.mac, ipaddress.IPv6Address(source), target))

    def receive_messages(self, readable: Collection[int] = ALL_DESCRIPTORS) -> list[NeighbourMessage]:
        """Return the neighbours' messages that have arrived since the last call."""
        messages: list[NeighbourMessage] = []
        for (interface, version), raw_socket in self._sockets.items():
            if raw_socket.socket.fileno() not in readable:
                continue
            parse = _parse_arp_frame if version == 4 else _parse_advertisement
            parsed_frames = (parse(interface, frame, raw_socket.mac) for frame in _read_pending_frames(raw_socket.socket))
            messages += [message for message in parsed_frames if message and message.address in raw_socket.addresses]
        return messages

    def close(self) -> None:
        for raw_socket in self._sockets.values():
            raw_socket.socket.close()
        self._sockets.clear()
        self._filenos = ()

    def _ensure_socket(self, interface: str, version: int) -> RawSocket:
        """Return the raw socket for an interface and IP version. Open it if there is none, or if the interface was replaced
        by another of the same name. Raises KernelError."""
        raw_socket = self._sockets.get((interface, version))
        try:
            if raw_socket is not None and raw_socket.index == _read_interface_index(raw_socket.socket, interface):
                return raw_socket
            new_socket = self._open_socket(interface, version, raw_socket.addresses if raw_socket is not None else set())
        except PermissionError as error:
            raise KernelError(f"no permission to send ARP on {interface}: needs CAP_NET_RAW") from error
        except OSError as error:
            if error.errno == errno.ENODEV:
                raise KernelError(f"there is no interface {interface} on this machine") from error
            raise KernelError(f"cannot open a socket on {interface}: {error.strerror}") from error
        if raw_socket is not None:
            raw_socket.socket.close()
        self._sockets[interface, version] = new_socket
        self._filenos = tuple(raw_socket.socket.fileno() for raw_socket in self._sockets.values())
        return new_socket

    def _open_socket(self, interface: str, version: int, addresses: set[IPAddress]) -> RawSocket:
        """Open a raw socket on the interface with a filter for these addresses. It is bound to no protocol at first, so
        nothing arrives before the filter is set. Raises OSError. The IP `version` selects ARP (4) or neighbour discovery
        (6)."""
        with ExitStack() as undo:
            packet_socket = undo.enter_context(
                socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, 0)
            )
            raw_socket = RawSocket(_read_interface_index(packet_socket, interface), packet_socket)
            self._attach_filter(raw_socket, version, addresses)
            # The interface may have been replaced since; the next check of its index detects that.
            packet_socket.bind((interface, ETH_P_ARP if version == 4 else ETH_P_IPV6))
            undo.pop_all()
        return raw_socket

    @staticmethod
    def _attach_filter(raw_socket: RawSocket, version: int, addresses: set[IPAddress]) -> None:
        """Attach a kernel filter to the socket that passes messages about these addresses, and hardly any others."""
        build_filter = _build_arp_filter if version == 4 else _build_discovery_filter
        attach_filter(raw_socket.socket, build_filter(sorted(addresses, key=int)))
        raw_socket.addresses = addresses

    @staticmethod
    def _send_frame(raw_socket: RawSocket, frame: bytes) -> None:
        """Send a frame. It is silently lost if the link is down or a queue is full; other errors raise KernelError."""
        try:
            raw_socket.socket.send(frame)
        except OSError as error:
            if error.errno not in FRAME_LOST_ERRNOS:
                raise KernelError(f"the frame could not be sent: {error.strerror}") from error


def _read_interface_index(open_socket: socket.socket, interface: str) -> int:
    """Return the interface's index, asked through an existing socket (man 7 netdevice). `if_nametoindex` opens its own, and
    does not tell which of the two steps failed. Raises OSError(ENODEV) if there is no such interface."""
    answer = fcntl.ioctl(open_socket, SIOCGIFINDEX, INTERFACE_REQUEST.pack(interface.encode(), 0))
    return int(INTERFACE_REQUEST.unpack(answer)[1])


def _parse_arp_frame(interface: str, frame: bytes, own_mac: bytes) -> NeighbourMessage | None:
    """Return the sender's address and MAC from an ARP frame. Return None if it is not ARP for IPv4 on Ethernet, since the
    kernel's filter only compares the sender's address. The message also says whether the frame is a reply sent to `own_mac`,
    this interface's MAC."""
    if len(frame) < ARP_AT + ARP.size or not frame.startswith(ARP_OF_IPV4, ARP_AT):
        return None
    _, _, _, _, operation, mac, sender, _, _ = ARP.unpack_from(frame, ARP_AT)
    return NeighbourMessage(
        interface, ipaddress.IPv4Address(sender), mac.hex(":"), frame[:6] == own_mac and operation == ARP_REPLY
    )


def _parse_advertisement(interface: str, frame: bytes, own_mac: bytes) -> NeighbourMessage:
    """Return the advertised address and the sender's MAC from the frame of an IPv6 neighbour advertisement. The message also
    says whether the frame was sent to `own_mac`, this interface's MAC."""
    address = ipaddress.IPv6Address(frame[TARGET_AT : TARGET_AT + 16])
    return NeighbourMessage(interface, address, frame[6:12].hex(":"), frame[:6] == own_mac)


def _read_pending_frames(listener: socket.socket) -> list[bytes]:
    """Return the frames that have arrived at the socket, at most `MOST_AT_ONCE`, without blocking."""
    frames: list[bytes] = []
    for _ in range(MOST_AT_ONCE):
        try:
            frames.append(listener.recv(2_048))
        except BlockingIOError:
            break
        except OSError as error:
            # ENETDOWN is reported once, when the interface goes down; the next call reads the rest.
            if error.errno not in FRAME_LOST_ERRNOS:
                raise
            break
    return frames
