"""Finds published ports of containers that lead nowhere, as after `nft flush ruleset`.

Podman reserves each published port with a listening socket that accepts nothing; firewall rules send connections past it to
the container. Without these rules connections pile up at that socket, and a TCP check even passes.
"""

from __future__ import annotations

import socket
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from picluster.core.model.containers import Port

TABLES = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))
LISTENING = "0A"
CONNECT_S = 1.0
SHARED_S = 1.0
"""How long all containers share one reading of the kernel's tables, which takes milliseconds."""
CALL_PAUSE_S = 15.0
TRUSTED_S = 300.0
"""A port is tried again after this long, since a queue that is full does not grow."""


class Socket(NamedTuple):
    """One line of the kernel's table of TCP sockets."""

    address: str
    """The local address, in the hexadecimal form of the kernel's table."""
    port: int
    remote_port: int
    state: str
    waiting: int
    """The number of connections that a listening socket has not accepted yet."""


class PublishedPorts:
    """Tests whether published ports still lead to their containers.

    A client that came between the reservation and the rules stays in the queue for good. So a port that has led to its
    container is tried again only when its queue has changed.
    """

    def __init__(
        self,
        tables: Sequence[Path] = TABLES,
        now_s: Callable[[], float] = time.monotonic,
        on_loss: Callable[[], object] = lambda: None,
    ) -> None:
        """`on_loss` is called now and then while a port leads nowhere. The agent does not see iptables-legacy lose rules."""
        self._on_loss = on_loss
        self._next_call_s = 0.0
        self._tables = tables
        self._now_s = now_s
        self._queues: list[Socket] = []
        self._next_reading_s = 0.0
        self._harmless: dict[Port, tuple[list[Socket], float]] = {}

    def leads_nowhere(self, published: Port) -> bool:
        """Tell whether connections to this port end on the node, where nobody accepts them, instead of in the container.

        This makes a test connection if the node has queues for the port. A good result is trusted for `TRUSTED_S`, unless
        the queues change.
        """
        queues = self._find_queues(published)
        harmless, until_s = self._harmless.get(published, ([], 0.0))
        if queues == harmless and self._now_s() < until_s:
            return False
        if queues and self._connection_ends_on_node(published):
            if self._now_s() >= self._next_call_s:
                self._next_call_s = self._now_s() + CALL_PAUSE_S
                self._on_loss()
            return True
        self._harmless[published] = (queues, self._now_s() + TRUSTED_S)
        return False

    def _find_queues(self, published: Port) -> list[Socket]:
        """Return the sockets that listen at this port and have connections waiting to be accepted.

        The sockets are read at most once in `SHARED_S`, and cached for all ports.
        """
        if self._now_s() >= self._next_reading_s:
            self._next_reading_s = self._now_s() + SHARED_S
            self._queues = [entry for entry in self._read_sockets() if entry.state == LISTENING and entry.waiting]
        return [entry for entry in self._queues if entry.port == published.number and _may_listen_at(entry, published.at)]

    def _connection_ends_on_node(self, published: Port) -> bool:
        """Connect to the port, and tell whether that ends at a socket of the node instead of in the container, or times
        out."""
        try:
            with socket.create_connection((published.at or "127.0.0.1", published.number), CONNECT_S) as connection:
                ports = (published.number, connection.getsockname()[1])
                return any((entry.port, entry.remote_port) == ports for entry in self._read_sockets())
        except TimeoutError:
            return True  # the queue is full
        except OSError:
            return False

    def _read_sockets(self) -> Iterator[Socket]:
        """Yield the node's TCP sockets from the kernel's tables (Documentation/networking/proc_net_tcp.rst)."""
        for table in self._tables:
            with suppress(OSError):
                for line in table.read_text(encoding="ascii").splitlines()[1:]:
                    _, local, remote, state, queues, *_ = line.split()
                    address = local.partition(":")[0]
                    yield Socket(
                        address, _parse_hex_suffix(local), _parse_hex_suffix(remote), state, _parse_hex_suffix(queues)
                    )


def _may_listen_at(entry: Socket, address: str) -> bool:
    """Tell whether the socket may serve `address`, that is, it is not bound to another IPv4 address.

    Many apps have the same port, each at an IPv4 address of its own.
    """
    if not address or len(entry.address) != 8 or not (number := int(entry.address, 16)):
        return True
    return socket.inet_ntoa(number.to_bytes(4, sys.byteorder)) == address


def _parse_hex_suffix(field: str) -> int:
    return int(field.rpartition(":")[2], 16)
