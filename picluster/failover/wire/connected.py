"""Encodes and decodes a holder's list of TCP connections."""

from __future__ import annotations

import struct

from picluster.core.model.messages import Connected, TcpClient
from picluster.failover.wire.fields import make_malformed_error, read_name, write_name

MOST_CLIENTS = 48
"""The number of clients that fit into a datagram, with IPv6 and the longest names."""
_CLIENT = struct.Struct("!BHH")
_HOST_BYTES = (4, 16)


def write_connected(message: Connected) -> bytes:
    """Encode the list of TCP clients that are connected to an address. Raises ValueError for too many, or for an invalid IP
    address."""
    clients = message.clients
    if len(clients) > MOST_CLIENTS or any(len(client.host) not in _HOST_BYTES for client in clients):
        raise ValueError(f"a message has at most {MOST_CLIENTS} clients, each with an IP address")
    pieces = (_CLIENT.pack(len(client.host), client.host_port, client.port) + client.host for client in clients)
    return write_name(message.address) + bytes([len(clients)]) + b"".join(pieces)


def read_connected(body: bytes, offset: int) -> tuple[Connected, int]:
    """Decode the list of an address's TCP clients at `offset`. Return it and the offset after it."""
    address, offset = read_name(body, offset)
    count = body[offset]
    offset = offset + 1
    if count > MOST_CLIENTS:
        raise make_malformed_error(f"{count} clients")
    clients = []
    for _ in range(count):
        length, host_port, port = _CLIENT.unpack_from(body, offset)
        offset += _CLIENT.size + length
        if length not in _HOST_BYTES or offset > len(body):
            raise make_malformed_error(f"an IP address of {length} bytes before byte {offset}")
        clients.append(TcpClient(body[offset - length : offset], host_port, port))
    return Connected(address, tuple(clients)), offset
