"""Resets TCP connections to a floating address before it moves, by sock_diag (man 7 sock_diag; linux/inet_diag.h), like
`ss --kill`.

A client that only waits for an answer never notices that the address has moved: the next holder does not know the
connection, and receives nothing for it. So a holder that hands its address over resets the connections during its lease: the
client's read fails at once, and it connects again. The service sees its connections aborted (ECONNABORTED), and does not
wait for clients in vain.

A client that sends data does not need this: the next holder's kernel answers with a reset.

Listening sockets stay, and so do connections of containers, which are in other network namespaces. The next holder ends
those (`picluster.agent.hosting.dead_connections`).
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Collection
from contextlib import suppress

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import IPAddress
from picluster.core.system.network.netlink import NLM_F_DUMP, Netlink, encode_attribute
from picluster.errors import KernelError

NETLINK_SOCK_DIAG = 4
TCPDIAG_GETSOCK = 18
SOCK_DESTROY = 21
DESTROY = struct.Struct("=BBBxI")
"""struct inet_diag_req_v2 up to the socket's id: family, protocol, extensions, states."""
SEARCH = struct.Struct("=52xII")
"""struct inet_diag_req: no family and no id, a bit mask of states, no table. This is the older request; only it returns the
sockets of both families in a single pass through the kernel's table, which takes milliseconds if it is large."""
IDENTITY_AT = 4
"""The offset of struct inet_diag_sockid in an answer, which has ports, addresses, interface and cookie."""
IDENTITY_BYTES = 48
INET_DIAG_REQ_BYTECODE = 1
INET_DIAG_BC_JMP = 1
INET_DIAG_BC_S_COND = 7
OPERATION = struct.Struct("=BBH")
CONDITION = struct.Struct("=BBxxi")
ANY_PORT = -1
TCP_TIME_WAIT = 6
TCP_CLOSE = 7
TCP_LISTEN = 10
TCP_NEW_SYN_RECV = 12
CONNECTED = 0x1FFF & ~sum(1 << state for state in (0, TCP_TIME_WAIT, TCP_CLOSE, TCP_LISTEN, TCP_NEW_SYN_RECV))
"""States in which a client may be waiting."""


@frozen_dataclass
class Connection:
    """A TCP socket of this machine with a peer."""

    family: int
    identity: bytes


def local_address_filter(addresses: Collection[IPAddress]) -> bytes:
    """Return the sock_diag filter for sockets with one of these local addresses, including IPv4 addresses on IPv6
    sockets."""
    program = b""
    for address in addresses:
        family = socket.AF_INET if address.version == 4 else socket.AF_INET6
        condition = CONDITION.pack(family, address.max_prefixlen, ANY_PORT) + address.packed
        length = OPERATION.size + len(condition)
        # Jumps in bytes: exactly to the end accepts, beyond it refuses. A match skips the addresses that follow.
        skip = OPERATION.pack(INET_DIAG_BC_JMP, OPERATION.size, OPERATION.size + len(program)) if program else b""
        program = OPERATION.pack(INET_DIAG_BC_S_COND, length, length + OPERATION.size) + condition + skip + program
    return encode_attribute(INET_DIAG_REQ_BYTECODE, program)


def _build_destroy_request(connection: Connection) -> bytes:
    return DESTROY.pack(connection.family, socket.IPPROTO_TCP, 0, CONNECTED) + connection.identity


class Connections:
    """Finds and resets TCP connections in this network namespace. Does nothing if the kernel does not support it."""

    def __init__(self) -> None:
        """Open the sock_diag netlink socket. Raises KernelError if there is none."""
        try:
            self._netlink = Netlink(NETLINK_SOCK_DIAG)
        except OSError as error:
            raise KernelError(f"cannot open a netlink socket for TCP connections ({error.strerror})") from error

    def find(self, address: IPAddress) -> list[Connection]:
        """Return the TCP connections to this local address; none if the kernel has no inet_diag. An IPv6 socket that listens
        on all addresses has IPv4 clients, too. The kernel searches its whole table, which takes two milliseconds or more if
        it is large."""
        try:
            answers = self._netlink.ask(
                TCPDIAG_GETSOCK, NLM_F_DUMP, SEARCH.pack(CONNECTED, 0) + local_address_filter([address])
            )
        except OSError:
            return []
        identity = slice(IDENTITY_AT, IDENTITY_AT + IDENTITY_BYTES)
        return [Connection(answer.body[0], bytes(answer.body[identity])) for answer in answers]

    def reset(self, connection: Connection) -> None:
        """Reset a connection at both ends. Ignores one that has ended (ENOENT), and a kernel without
        CONFIG_INET_DIAG_DESTROY (EOPNOTSUPP)."""
        with suppress(OSError):
            self._netlink.ask(SOCK_DESTROY, 0, _build_destroy_request(connection))

    def find_reset_problem(self) -> str:
        """Return why connections cannot be reset here, or an empty string if they can. This is tested with a connection that
        cannot exist."""
        try:
            self._netlink.ask(SOCK_DESTROY, 0, _build_destroy_request(Connection(socket.AF_INET, bytes(IDENTITY_BYTES))))
        except FileNotFoundError:
            return ""
        except OSError as error:
            return error.strerror or str(error)
        return ""

    def close(self) -> None:
        self._netlink.close()
