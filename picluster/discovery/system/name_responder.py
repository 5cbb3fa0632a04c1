"""Answers mDNS queries for the names of apps and sites, as `picluster.discovery.name_claims` decides. Linux only.

zeroconf reads and writes the messages. Its own responder is not used, because that would answer another device's probe and
so take the name from it, and would answer queries from outside the link. These sockets are bound to the multicast groups, so
they get no unicast, and take none from avahi. IPv6 gets the same records as IPv4, since Android asks there first.
"""

from __future__ import annotations

import asyncio
import logging
import math
import random
import re
import socket
import struct
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import ip_address

from zeroconf import DNSAddress, DNSIncoming, DNSNsec, DNSOutgoing, DNSQuestion, NamePartTooLongException

from picluster.core.system.network.own_addresses import OwnInterface, list_own_subnets
from picluster.discovery.name_claims import NameClaims
from picluster.discovery.system.mdns_session import AAAA, IN, QUERY, A

PORT = 5353
GROUP = "224.0.0.251"
IPV6_GROUP = "ff02::fb"
IP_MULTICAST_ALL = 49
"""linux/in.h"""
LARGEST_MESSAGE = 9_000
RESPONSE = 0x8400
UNIQUE = IN | 0x8000
"""The class of a record that replaces all others of its name in caches."""
NSEC = 47
ANY = 255
TTL_S = 120
LEGACY_TTL_S = 10
"""For a client that asks from another port, as an ordinary resolver does (RFC 6762 section 6.7)."""

log = logging.getLogger(__name__)


class NameResponder:
    """Runs in the event loop of mDNS. `report` gets the names that other devices have, whenever these change."""

    def __init__(self, report: Callable[[tuple[tuple[str, str], ...]], None]) -> None:
        self._report = report
        self._claims = NameClaims(random.uniform)
        self._reported = self._claims.taken_names
        self._addresses: Mapping[str, str] = {}
        self._labels = re.compile(b"")
        """Finds the few messages that are worth parsing."""
        self._interfaces: Sequence[OwnInterface] = ()
        self._sockets: list[socket.socket] = []
        self._timer: asyncio.TimerHandle | None = None

    def use_names(self, addresses: Mapping[str, str]) -> None:
        """Answer for these names from now on, each with its address."""
        if addresses == self._addresses:
            return
        self._addresses = addresses
        labels = (name.partition(".")[0].encode() for name in addresses)
        self._labels = re.compile(b"|".join(re.escape(bytes([len(label)]) + label) for label in labels), re.IGNORECASE)
        goodbye = DNSOutgoing(RESPONSE)
        for name, address in self._claims.use_names(asyncio.get_running_loop().time(), addresses).items():
            goodbye.add_answer_at_time(_build_address(name, address, IN, 0), 0)
        if goodbye.answers:
            self._multicast(goodbye)
        self._reopen()

    def use_interfaces(self, interfaces: Sequence[OwnInterface]) -> None:
        """Without interfaces it falls silent. It sends no goodbye, since the other nodes go on answering."""
        self._interfaces = interfaces
        self._claims.check_again(asyncio.get_running_loop().time())
        self._reopen()

    def _reopen(self) -> None:
        loop = asyncio.get_running_loop()
        earlier = self._sockets
        self._sockets = []
        try:
            for interface in _list_interfaces(self._interfaces, self._addresses.values()) if self._addresses else ():
                if source := next((address.packed for address in interface.addresses if address.version == 4), None):
                    self._sockets.append(_open_socket(socket.AF_INET, source))
                with suppress(OSError):  # IPv6 may be turned off
                    index = socket.if_nametoindex(interface.name)
                    self._sockets.append(_open_socket(socket.AF_INET6, struct.pack("=I", index)))
        except OSError as error:
            log.warning("discovery: cannot announce the names of apps and sites: %s", error)
        for channel in self._sockets:
            loop.add_reader(channel, self._receive, channel)
        for channel in earlier:
            loop.remove_reader(channel)
            channel.close()
        self._follow_claims()

    def _follow_claims(self) -> None:
        """Set the timer, and report a change of the names that other devices have."""
        if self._timer is not None:
            self._timer.cancel()
        if self._sockets and self._claims.due_s < math.inf:
            self._timer = asyncio.get_running_loop().call_at(self._claims.due_s, self._tick)
        if (taken := self._claims.taken_names) != self._reported:
            self._reported = taken
            self._report(taken)

    def _tick(self) -> None:
        names, announced = self._claims.tick(asyncio.get_running_loop().time())
        if names:
            query = DNSOutgoing(QUERY)
            for name in names:
                query.add_question(DNSQuestion(f"{name}.", A, IN))
                query.add_question(DNSQuestion(f"{name}.", AAAA, IN))
            self._multicast(query)
        if announced:
            self._multicast(_build_response(announced))
        self._follow_claims()

    def _receive(self, channel: socket.socket) -> None:
        try:
            data, sender = channel.recvfrom(LARGEST_MESSAGE)
        except OSError:
            return
        if not self._labels.search(data) or not (message := DNSIncoming(data)).valid:
            return
        # The records in another query are only what its sender has cached.
        if sender[1] == PORT and (message.is_response() or message.is_probe()):
            self._hear_records(message)
        if message.is_query() and not message.is_probe():
            self._answer(channel, message, sender)

    def _hear_records(self, message: DNSIncoming) -> None:
        now_s = asyncio.get_running_loop().time()
        addresses_by_name: dict[str, list[str]] = {}
        for record in message.answers():
            if isinstance(record, DNSAddress) and len(record.address) in (4, 16):
                name = record.key.removesuffix(".")
                address = str(ip_address(record.address))
                if record.ttl or message.is_probe():
                    addresses_by_name.setdefault(name, []).append(address)
                else:
                    self._claims.hear_goodbye(now_s, name, address)
        for name, addresses in addresses_by_name.items():
            self._claims.hear_addresses(now_s, name, addresses)
        self._follow_claims()

    def _answer(self, channel: socket.socket, query: DNSIncoming, sender: tuple[str, int]) -> None:
        """Answer by multicast, even if unicast is asked for: the client may have two programs at port 5353."""
        asked = {(question.key.removesuffix("."), question.type) for question in query.questions}
        records = {name: address for name, _ in asked if (address := self._claims.find_address(name))}
        if sender[1] == PORT:
            now_s = asyncio.get_running_loop().time()
            if due := {name: address for name, address in records.items() if self._claims.take_turn(now_s, name)}:
                self._multicast(_build_response(due))
        elif records:
            response = DNSOutgoing(RESPONSE, multicast=False, id_=query.id)
            for question in query.questions:
                response.add_question(question)
            for name, address in records.items():
                if asked & {(name, _choose_type(address)), (name, ANY)}:
                    response.add_answer_at_time(_build_address(name, address, IN, LEGACY_TTL_S), 0)
            with suppress(OSError, NamePartTooLongException):  # the latter: a question that cannot be written back
                channel.sendto(response.packets()[0], sender)

    def _multicast(self, message: DNSOutgoing) -> None:
        for channel in self._sockets:
            with suppress(OSError):  # the interface is gone, and a new session follows; or it has no IPv6 address
                for packet in message.packets():
                    channel.sendto(packet, channel.getsockname())


def _list_interfaces(interfaces: Sequence[OwnInterface], addresses: Iterable[str]) -> Iterator[OwnInterface]:
    """Yield each interface in whose network one of these addresses is. Other networks learn no names."""
    wanted = {ip_address(address) for address in addresses}
    for interface in interfaces:
        if any(address in subnet for subnet in list_own_subnets([interface.name]) for address in wanted):
            yield interface


def _open_socket(family: int, interface: bytes) -> socket.socket:
    """`interface` is one of its addresses for IPv4, and its index for IPv6. The hop limits are from RFC 6762 section 11."""
    channel = socket.socket(family, socket.SOCK_DGRAM)
    try:
        channel.setblocking(False)
        channel.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET:
            channel.setsockopt(socket.IPPROTO_IP, IP_MULTICAST_ALL, 0)
            for option in (socket.IP_TTL, socket.IP_MULTICAST_TTL):
                channel.setsockopt(socket.IPPROTO_IP, option, 255)
            channel.bind((GROUP, PORT))
            channel.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, interface)
            channel.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(GROUP) + interface)
        else:
            for option in (socket.IPV6_UNICAST_HOPS, socket.IPV6_MULTICAST_HOPS):
                channel.setsockopt(socket.IPPROTO_IPV6, option, 255)
            channel.bind((IPV6_GROUP, PORT, 0, *struct.unpack("=I", interface)))  # this ties it to the interface
            channel.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, socket.inet_pton(family, IPV6_GROUP) + interface)
    except OSError:
        channel.close()
        raise
    return channel


def _choose_type(address: str) -> int:
    return AAAA if ":" in address else A


def _build_address(name: str, address: str, record_class: int, ttl_s: int) -> DNSAddress:
    return DNSAddress(f"{name}.", _choose_type(address), record_class, ttl_s, ip_address(address).packed)


def _build_response(addresses: Mapping[str, str]) -> DNSOutgoing:
    """NSEC says that a name has no other records, so that clients do not wait for them (RFC 6762 section 6.1)."""
    response = DNSOutgoing(RESPONSE)
    for name, address in addresses.items():
        response.add_answer_at_time(_build_address(name, address, UNIQUE, TTL_S), 0)
        response.add_additional_answer(DNSNsec(f"{name}.", NSEC, UNIQUE, TTL_S, f"{name}.", [_choose_type(address)]))
    return response
