"""A `picluster.core.interfaces.TcpClients` by the kernel.

A tickle is a SYN-ACK from the floating address. TCP answers it with an ACK (RFC 9293 section 3.10.7.4, RFC 5961 section 4),
and this kernel answers that with a reset that has the right sequence number. A plain ACK would do for the client, but a
firewall or NAT before it drops one that is outside the window, as for a client in a container. A SYN-ACK passes there, and
leaves no entry in this machine's connection tracking. It goes through the gate like any other packet.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Collection, Mapping
from contextlib import suppress

from picluster.agent.system.connection_queues import ACK, SYN, ConnectionQueues
from picluster.agent.system.connection_tables import ConnectionTables
from picluster.core.model.inventory import FloatingAddress
from picluster.core.model.messages import TcpClient

TCP = struct.Struct(">HH8xBBHH2x")
"""A TCP header without options: ports, length in words, flags, window, checksum."""
IPV4 = struct.Struct(">B7xBB2x4s4s")
"""An IPv4 header. The kernel fills in the length and the checksum (man 7 raw)."""
IPV6 = struct.Struct(">B3xHBB16s16s")
HOPS = 64
WINDOW = 1024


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
        """Close the connection tables, the queues and the raw sockets."""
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
