"""Creates and changes interfaces by rtnetlink (man 7 rtnetlink; linux/if_link.h, linux/if_addr.h), for containers, and for
the virtual Pis of the lab and of the tests.

    with NetworkNamespace.create() as pi, Links() as switch, Links(pi) as board:
        switch.add_bridge("switch")
        switch.add_veth("port1", "eth0", peer_namespace=pi, peer_mac="dc:a6:32:00:00:01")
        switch.attach("port1", "switch")
        board.add_address("eth0", "10.77.0.11/24")
        board.up("eth0")
"""

from __future__ import annotations

import ipaddress
import socket
import struct
from types import TracebackType
from typing import NamedTuple, Self

from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.core.system.network.netlink import (
    NLM_F_CREATE,
    NLM_F_DUMP,
    NLM_F_EXCL,
    Message,
    Netlink,
    encode_attribute,
    encode_nested,
    encode_string,
    parse_attributes,
)

# linux/rtnetlink.h, linux/if_link.h, linux/if_addr.h
NETLINK_ROUTE = 0
RTM_NEWLINK = 16
RTM_DELLINK = 17
RTM_GETLINK = 18
RTM_SETLINK = 19
RTM_NEWADDR = 20
RTM_DELADDR = 21
RTM_GETADDR = 22
RTM_NEWROUTE = 24
RTA_OIF = 4
RTA_GATEWAY = 5
RT_TABLE_MAIN = 254
RTPROT_STATIC = 4
RTN_UNICAST = 1
IFLA_ADDRESS = 1
IFLA_IFNAME = 3
IFLA_MASTER = 10
IFLA_PROTINFO = 12
IFLA_BRPORT_MODE = 4
AF_BRIDGE = 7
IFLA_LINKINFO = 18
IFLA_NET_NS_FD = 28
IFLA_INFO_KIND = 1
IFLA_INFO_DATA = 2
VETH_INFO_PEER = 1
IFA_ADDRESS = 1
IFA_LOCAL = 2
IFA_BROADCAST = 4
IFA_CACHEINFO = 6
IFA_FLAGS = 8
IFA_F_NODAD = 0x02
IFA_F_NOPREFIXROUTE = 0x200
IFF_UP = 0x1
IFF_LOWER_UP = 0x10000

INTERFACE = struct.Struct("=BxHiII")
"""struct ifinfomsg: family, hardware type, index, flags, which flags to change."""
ADDRESS = struct.Struct("=BBBBI")
"""struct ifaddrmsg: family, prefix length, flags, scope, index of the interface."""
ROUTE = struct.Struct("=BBBBBBBBI")
"""struct rtmsg: family, lengths of the target's and the source's prefixes, type of service, table, protocol, scope, type,
flags."""
CACHE = struct.Struct("=IIII")
"""struct ifa_cacheinfo: preferred lifetime and valid lifetime in seconds; when made and when changed."""
NUMBER = struct.Struct("=I")


class LinkState(NamedTuple):
    """The state of an interface."""

    index: int  # type: ignore[assignment]  # it hides a method of tuples
    name: str
    """The interface's name, or "" if the message does not contain it."""
    mac: str
    """The MAC address, or "" if the message does not contain it or the interface has none."""
    up: bool
    """Whether it is up and has a carrier."""


class ConfiguredAddress(NamedTuple):
    """An address on an interface."""

    index: int  # type: ignore[assignment]  # it hides a method of tuples
    """The interface's index."""
    interface: ipaddress.IPv4Interface | ipaddress.IPv6Interface
    flags: int
    """IFA_F_… bits."""
    preferred_s: int
    valid_s: int
    """Seconds that remain; 2**32 - 1 means forever."""


def parse_link_message(answer: Message) -> LinkState:
    """Parse an RTM_NEWLINK or RTM_DELLINK message into the state of its interface.

    Only the fixed part is in all of them: after a Wi-Fi scan the kernel sends one with only the name and IFLA_WIRELESS
    (net/wireless/wext-core.c). So the carrier is read from the flags, not from IFLA_CARRIER.
    """
    _, _, index, flags, _ = INTERFACE.unpack_from(answer.body)
    payloads = parse_attributes(answer.body[INTERFACE.size :])
    name = bytes(payloads.get(IFLA_IFNAME, memoryview(b""))).rstrip(b"\0").decode()
    mac = bytes(payloads.get(IFLA_ADDRESS, memoryview(b""))).hex(":")
    return LinkState(index, name, mac, up=flags & IFF_UP != 0 and flags & IFF_LOWER_UP != 0)


def parse_address_message(answer: Message) -> ConfiguredAddress:
    """Parse an RTM_NEWADDR or RTM_DELADDR message into the address that it describes."""
    _, prefix, flags, _, index = ADDRESS.unpack_from(answer.body)
    payloads = parse_attributes(answer.body[ADDRESS.size :])
    packed_address = bytes(payloads.get(IFA_LOCAL, payloads.get(IFA_ADDRESS, memoryview(b""))))
    preferred_s, valid_s, _, _ = (
        CACHE.unpack(payloads[IFA_CACHEINFO]) if IFA_CACHEINFO in payloads else (2**32 - 1, 2**32 - 1, 0, 0)
    )
    if IFA_FLAGS in payloads:
        flags = NUMBER.unpack(payloads[IFA_FLAGS])[0]
    return ConfiguredAddress(index, ipaddress.ip_interface((packed_address, prefix)), flags, preferred_s, valid_s)


def list_configured_addresses(netlink: Netlink) -> list[ConfiguredAddress]:
    """Return every IPv4 and IPv6 address of the socket's namespace. Other families (MCTP, Phonet) are left out."""
    answers = netlink.ask(RTM_GETADDR, NLM_F_DUMP, ADDRESS.pack(socket.AF_UNSPEC, 0, 0, 0, 0))
    return [parse_address_message(answer) for answer in answers if answer.body[0] in (socket.AF_INET, socket.AF_INET6)]


class Links:
    """Creates and changes interfaces of one network namespace. A call is complete when it returns; errors raise OSError."""

    def __init__(self, namespace: NetworkNamespace | None = None) -> None:
        """Open a netlink socket in the namespace, or in that of this thread. The namespace may be closed afterwards."""
        if namespace is None:
            self._netlink = Netlink(NETLINK_ROUTE)
        else:
            with namespace.enter():
                self._netlink = Netlink(NETLINK_ROUTE)

    def state(self, name: str) -> LinkState:
        """Return the index, MAC and carrier of the named interface. Raises OSError(ENODEV) if there is none."""
        body = INTERFACE.pack(socket.AF_UNSPEC, 0, 0, 0, 0) + encode_string(IFLA_IFNAME, name)
        return parse_link_message(self._netlink.ask(RTM_GETLINK, 0, body)[0])

    def add_bridge(self, name: str) -> None:
        self._create_interface("bridge", IFF_UP, encode_string(IFLA_IFNAME, name))

    def add_veth(
        self,
        name: str,
        peer_name: str,
        *,
        peer_namespace: NetworkNamespace | None = None,
        mac: str | None = None,
        peer_mac: str | None = None,
    ) -> None:
        """Create a virtual cable: `name` here, `peer_name` in the other namespace, both down.

        `mac` and `peer_mac` are the hardware addresses of the two ends; the kernel chooses one for None. Without
        `peer_namespace`, both ends are here.
        """
        peer = [
            INTERFACE.pack(socket.AF_UNSPEC, 0, 0, 0, 0),
            encode_string(IFLA_IFNAME, peer_name),
            encode_mac_attribute(peer_mac),
        ]
        if peer_namespace is not None:
            peer.append(encode_attribute(IFLA_NET_NS_FD, NUMBER.pack(peer_namespace.fileno())))
        self._create_interface(
            "veth", 0, encode_string(IFLA_IFNAME, name) + encode_mac_attribute(mac), encode_nested(VETH_INFO_PEER, *peer)
        )

    def remove(self, name: str) -> None:
        """Delete the interface; a virtual cable disappears with both ends."""
        self._netlink.ask(RTM_DELLINK, 0, self._encode_interface_header(name))

    def up(self, name: str) -> None:
        self._change_interface(name, flags=IFF_UP)

    def down(self, name: str) -> None:
        self._change_interface(name, flags=0)

    def attach(self, name: str, bridge: str) -> None:
        """Connect a port to a bridge, and bring it up."""
        self._change_interface(name, encode_attribute(IFLA_MASTER, NUMBER.pack(self.state(bridge).index)), flags=IFF_UP)

    def detach(self, name: str) -> None:
        """Disconnect a port from its bridge; it stays up."""
        self._change_interface(name, encode_attribute(IFLA_MASTER, NUMBER.pack(0)))

    def allow_hairpin(self, name: str) -> None:
        """Let a bridge send frames back through the port at which they came in."""
        mode = encode_nested(IFLA_PROTINFO, encode_attribute(IFLA_BRPORT_MODE, b"\1"))
        self._netlink.ask(RTM_SETLINK, 0, INTERFACE.pack(AF_BRIDGE, 0, self.state(name).index, 0, 0) + mode)

    def add_address(self, name: str, address: str) -> None:
        """Add an address with its prefix, such as `10.77.0.11/24` or `fd77::11/64`, usable at once (no DAD)."""
        self._netlink.ask(RTM_NEWADDR, NLM_F_CREATE | NLM_F_EXCL, self._encode_address_request(name, address))

    def add_default_route(self, name: str, gateway: str) -> None:
        """Set the IPv4 default route, through this interface, which must be up.

        An existing default route is not replaced.
        """
        body = ROUTE.pack(socket.AF_INET, 0, 0, 0, RT_TABLE_MAIN, RTPROT_STATIC, 0, RTN_UNICAST, 0)
        body += encode_attribute(RTA_GATEWAY, ipaddress.IPv4Address(gateway).packed)
        body += encode_attribute(RTA_OIF, NUMBER.pack(self.state(name).index))
        self._netlink.ask(RTM_NEWROUTE, NLM_F_CREATE | NLM_F_EXCL, body)

    def addresses(self) -> list[ConfiguredAddress]:
        return list_configured_addresses(self._netlink)

    def close(self) -> None:
        self._netlink.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()

    def _create_interface(self, kind: str, flags: int, link_attributes: bytes, kind_attributes: bytes = b"") -> None:
        """Create an interface of this kind, such as `bridge`, from encoded netlink attributes.

        `flags` are the IFF flags to set. `link_attributes` are those that any interface has, such as its name, and
        `kind_attributes` those special to the kind.
        """
        info = encode_nested(
            IFLA_LINKINFO, encode_string(IFLA_INFO_KIND, kind), encode_nested(IFLA_INFO_DATA, kind_attributes)
        )
        body = INTERFACE.pack(socket.AF_UNSPEC, 0, 0, flags, flags) + link_attributes + info
        self._netlink.ask(RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, body)

    def _change_interface(self, name: str, changes: bytes = b"", flags: int | None = None) -> None:
        """Apply encoded netlink attributes to the named interface. With `flags`, also set it up or down."""
        self._netlink.ask(RTM_NEWLINK, 0, self._encode_interface_header(name, flags) + changes)

    def _encode_interface_header(self, name: str, flags: int | None = None) -> bytes:
        """Encode the ifinfomsg that selects the named interface and, with `flags`, sets it up or down."""
        mask = 0 if flags is None else IFF_UP
        return INTERFACE.pack(socket.AF_UNSPEC, 0, self.state(name).index, flags or 0, mask)

    def _encode_address_request(self, name: str, address: str) -> bytes:
        interface = ipaddress.ip_interface(address)
        family = socket.AF_INET if interface.version == 4 else socket.AF_INET6
        body = ADDRESS.pack(family, interface.network.prefixlen, IFA_F_NODAD, 0, self.state(name).index)
        body += encode_attribute(IFA_LOCAL, interface.packed) + encode_attribute(IFA_ADDRESS, interface.packed)
        if isinstance(interface, ipaddress.IPv4Interface):
            body += encode_attribute(IFA_BROADCAST, interface.network.broadcast_address.packed)
        return body


def encode_mac_attribute(mac: str | None) -> bytes:
    """Encode a MAC address as a netlink attribute. Return no bytes for None."""
    return b"" if mac is None else encode_attribute(IFLA_ADDRESS, bytes.fromhex(mac.replace(":", "")))
