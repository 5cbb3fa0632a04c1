"""A `picluster.core.interfaces.TcpClients` by the kernel.

A tickle is a SYN-ACK from the floating address. TCP answers it with an ACK (RFC 9293 section 3.10.7.4, RFC 5961 section 4),
and this kernel answers that with a reset that has the right sequence number. A plain ACK would do for the client, but a
firewall or NAT before it drops one that is outside the window, as for a client in a container. A SYN-ACK passes there, and
leaves no entry in this machine's connection tracking. It goes through the gate like any other packet.
"""

from __future__ import annotations

import socket
import struct
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress

from picluster.agent.system.connection_queues import ACK, SYN, ConnectionQueues
from picluster.core.model.inventory import FloatingAddress, IPAddress
from picluster.core.model.messages import TcpClient
from picluster.core.system.network.netlink import Netlink, parse_attributes
from picluster.core.system.network.nftables import GENERIC, NETLINK_NETFILTER, encode_number
from picluster.failover.system.nat_rules import is_tracking_connections
from picluster.failover.system.tcp_reset import NETLINK_SOCK_DIAG, SEARCH, TCPDIAG_GETSOCK, local_address_filter

READING_NS = 4_000_000
"""Processor time for the entries of one table, from its first one."""
TCP_ESTABLISHED = 1
SOCKET = struct.Struct(">B3xHH16s16s")
"""The beginning of struct inet_diag_msg: family, own port, the peer's, own address, the peer's."""
MAPPED = bytes(10) + b"\xff\xff"
"""An IPv4 address on an IPv6 socket begins like this."""
GET_TRACKED = 1 << 8 | 1
GET_STATISTICS = 1 << 8 | 5
CTA_TUPLE_ORIG = 1
CTA_STATUS = 3
CTA_PROTOINFO = 4
CTA_STATUS_MASK = 26
CTA_TUPLE_IP = 1
CTA_TUPLE_PROTO = 2
CTA_PROTO_SRC_PORT = 2
CTA_PROTO_DST_PORT = 3
CTA_IP_V4_SRC = 1
CTA_IP_V6_SRC = 3
CTA_PROTOINFO_TCP = 1
CTA_PROTOINFO_TCP_STATE = 1
TRACKED_AS_ESTABLISHED = b"\x03"
IPS_ASSURED = 1 << 2
IPS_DST_NAT = 1 << 5
ALL_FAMILIES = GENERIC.pack(socket.AF_UNSPEC, 0, 0)
TRANSLATED = ALL_FAMILIES + b"".join(
    encode_number(kind, IPS_ASSURED | IPS_DST_NAT) for kind in (CTA_STATUS, CTA_STATUS_MASK)
)
"""The request for only translated connections. Kernels before 5.15 ignore the condition."""
TCP = struct.Struct(">HH8xBBHH2x")
"""A TCP header without options: ports, length in words, flags, window, checksum."""
IPV4 = struct.Struct(">B7xBB2x4s4s")
"""An IPv4 header. The kernel fills in the length and the checksum (man 7 raw)."""
IPV6 = struct.Struct(">B3xHBB16s16s")
HOPS = 64
WINDOW = 1024


class ConnectionTables:
    """Lists the TCP connections to floating addresses: this machine's sockets by sock_diag (man 7 sock_diag), and
    those that are translated to a container by connection tracking (linux/netfilter/nfnetlink_conntrack.h).

    The agent renews no lease meanwhile, so each table is read for a limited time only.
    """

    def __init__(self) -> None:
        """Have the kernel load its module for connection tracking now, and not during a lease."""
        self._sockets: dict[int, Netlink] = {}
        with suppress(OSError), Netlink(NETLINK_NETFILTER) as netlink:
            netlink.ask(GET_STATISTICS, 0, ALL_FAMILIES)

    def list_connections(self, addresses: Collection[IPAddress], *, translated: bool) -> dict[bytes, list[TcpClient]]:
        """Return the clients with established TCP connections, by packed address, without this machine's own.

        With `translated`, connections to containers are included. For these the kernel walks a much larger table, which
        takes milliseconds even if it is empty.
        """
        clients_by_address: dict[bytes, list[TcpClient]] = {address.packed: [] for address in addresses}
        established = SEARCH.pack(1 << TCP_ESTABLISHED, 0) + local_address_filter(addresses)
        connections = list(map(_parse_socket_entry, self._dump_table(NETLINK_SOCK_DIAG, TCPDIAG_GETSOCK, established)))
        if translated and is_tracking_connections():
            connections += filter(
                None, map(_parse_tracked_entry, self._dump_table(NETLINK_NETFILTER, GET_TRACKED, TRANSLATED))
            )
        for address, client in connections:
            if address in clients_by_address and client.host != address:
                clients_by_address[address].append(client)
        return clients_by_address

    def close(self) -> None:
        while self._sockets:
            self._sockets.popitem()[1].close()

    def _dump_table(self, protocol: int, kind: int, request: bytes) -> Iterator[memoryview]:
        """Yield the entries of a kernel table by netlink, for `READING_NS` at most; nothing if there is no such table.

        `protocol` is the netlink family, `kind` the message type, and `request` the message's body. The socket is kept for
        later calls, unless the time runs out. Any OSError ends the entries silently.
        """
        end_ns = 0
        with suppress(OSError):
            if protocol not in self._sockets:
                self._sockets[protocol] = Netlink(protocol)
            for entry in self._sockets[protocol].dump(kind, request):
                yield entry.body
                end_ns = end_ns or time.thread_time_ns() + READING_NS
                if time.thread_time_ns() >= end_ns:
                    self._sockets.pop(protocol).close()
                    return


def _parse_socket_entry(entry: memoryview) -> tuple[bytes, TcpClient]:
    """Return the packed local address and the client of a socket, from its sock_diag entry."""
    family, port, host_port, local_address, host = SOCKET.unpack_from(entry)
    address_bytes = (
        slice(4) if family == socket.AF_INET else slice(len(MAPPED) if local_address.startswith(MAPPED) else 0, None)
    )
    return local_address[address_bytes], TcpClient(host[address_bytes], host_port, port)


def _parse_tracked_entry(entry: memoryview) -> tuple[bytes, TcpClient] | None:
    """Return the packed destination and the client of a conntrack entry; None unless it is an established TCP
    connection."""
    tracked = parse_attributes(entry[GENERIC.size :])
    with suppress(KeyError):
        tcp = parse_attributes(parse_attributes(tracked[CTA_PROTOINFO])[CTA_PROTOINFO_TCP])
        if tcp[CTA_PROTOINFO_TCP_STATE] == TRACKED_AS_ESTABLISHED:
            original = parse_attributes(tracked[CTA_TUPLE_ORIG])
            hosts = parse_attributes(original[CTA_TUPLE_IP])
            ports = parse_attributes(original[CTA_TUPLE_PROTO])
            source = CTA_IP_V4_SRC if entry[0] == socket.AF_INET else CTA_IP_V6_SRC
            host_port, port = (int.from_bytes(ports[kind]) for kind in (CTA_PROTO_SRC_PORT, CTA_PROTO_DST_PORT))
            return bytes(hosts[source + 1]), TcpClient(bytes(hosts[source]), host_port, port)
    return None


class KernelClients:
    """Lists, resets and holds back the TCP connections to floating addresses."""

    def __init__(self) -> None:
        self._tables = ConnectionTables()
        self._raw_sockets: dict[int, socket.socket] = {}
        self._queues: ConnectionQueues | None = None
        with suppress(OSError):
            self._queues = ConnectionQueues()

    def list_connections(self, addresses: Collection[FloatingAddress]) -> Mapping[str, Collection[TcpClient]]:
        """Return the clients that have an established TCP connection, by the name of the floating address."""
        has_service = any(floating.once for floating in addresses)
        clients_by_ip = self._tables.list_connections([floating.address for floating in addresses], translated=has_service)
        return {floating.name: clients_by_ip[floating.address.packed] for floating in addresses}

    def tickle(self, floating: FloatingAddress, client: TcpClient) -> None:
        """Send the client a SYN-ACK from the floating address, which gets a dead connection reset. Errors are ignored."""
        family = socket.AF_INET if floating.address.version == 4 else socket.AF_INET6
        with suppress(OSError, ValueError):  # no route to the client, or the address has changed its family
            if family not in self._raw_sockets:
                self._raw_sockets[family] = socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_RAW)
            self._raw_sockets[family].sendto(
                build_tickle_packet(floating.address.packed, client), (socket.inet_ntop(family, client.host), 0)
            )

    def keep_waiting(self, floating: FloatingAddress, service: str, ports: Collection[int]) -> None:
        """Hold back new TCP connections to the service's ports at the address, if the kernel can. Errors are ignored."""
        if self._queues is not None:
            with suppress(OSError):
                self._queues.keep_waiting(floating, service, ports)

    def let_in(self, service: str) -> None:
        """Deliver the connections that were held back for the service, and hold back no more. Errors are ignored."""
        if self._queues is not None:
            with suppress(OSError):
                self._queues.let_in(service)

    def close(self) -> None:
        for resource in (self._tables, self._queues, *self._raw_sockets.values()):
            if resource is not None:
                resource.close()


def build_tickle_packet(source: bytes, client: TcpClient) -> bytes:
    """Return an IPv4 or IPv6 packet with a TCP SYN-ACK from the packed source address to the client."""

    def pack_segment(checksum: int) -> bytes:
        """Return the TCP header of the SYN-ACK with this checksum."""
        return TCP.pack(client.port, client.host_port, TCP.size // 4 << 4, SYN | ACK, WINDOW, checksum)

    # The sum of 16-bit words with end-around carry is the number modulo 65535 (RFC 1071). Both families add the same words.
    total = int.from_bytes(source + client.host + pack_segment(0)) + socket.IPPROTO_TCP + TCP.size
    if len(source) == 4:
        return IPV4.pack(0x45, HOPS, socket.IPPROTO_TCP, source, client.host) + pack_segment(-total % 0xFFFF)
    return IPV6.pack(0x60, TCP.size, socket.IPPROTO_TCP, HOPS, source, client.host) + pack_segment(-total % 0xFFFF)
