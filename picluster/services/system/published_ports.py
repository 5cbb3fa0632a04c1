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
"""The kernel takes milliseconds for its tables, so all containers share one look for so long."""
TRUSTED_S = 300.0
"""A queue that is full does not grow, so a port is tried again after so long."""


class Socket(NamedTuple):
    address: str
    """It is in the hexadecimal form of the kernel's table."""
    port: int
    remote_port: int
    state: str
    waiting: int


class PublishedPorts:
    """A client that came between the reservation and the rules stays in the queue for good. So a port that has led to its
    container is tried again only when its queue has changed."""

    def __init__(self, tables: Sequence[Path] = TABLES, now_s: Callable[[], float] = time.monotonic) -> None:
        self._tables = tables
        self._now_s = now_s
        self._queues: list[Socket] = []
        self._look_s = 0.0
        self._harmless: dict[Port, tuple[list[Socket], float]] = {}

    def leads_nowhere(self, published: Port) -> bool:
        """Whether connections to this port end on the node, where nobody accepts them."""
        queues = self._find_queues(published)
        harmless, until_s = self._harmless.get(published, ([], 0.0))
        if queues == harmless and self._now_s() < until_s:
            return False
        if queues and self._ends_here(published):
            return True
        self._harmless[published] = (queues, self._now_s() + TRUSTED_S)
        return False

    def _find_queues(self, published: Port) -> list[Socket]:
        if self._now_s() >= self._look_s:
            self._look_s = self._now_s() + SHARED_S
            self._queues = [entry for entry in self._read_sockets() if entry.state == LISTENING and entry.waiting]
        return [entry for entry in self._queues if entry.port == published.number and _may_listen_at(entry, published.at)]

    def _ends_here(self, published: Port) -> bool:
        try:
            with socket.create_connection((published.at or "127.0.0.1", published.number), CONNECT_S) as connection:
                ports = (published.number, connection.getsockname()[1])
                return any((entry.port, entry.remote_port) == ports for entry in self._read_sockets())
        except TimeoutError:
            return True  # the queue is full
        except OSError:
            return False

    def _read_sockets(self) -> Iterator[Socket]:
        """The format is in Documentation/networking/proc_net_tcp.rst."""
        for table in self._tables:
            with suppress(OSError):
                for line in table.read_text(encoding="ascii").splitlines()[1:]:
                    _, local, remote, state, queues, *_ = line.split()
                    address = local.partition(":")[0]
                    yield Socket(address, _last_number(local), _last_number(remote), state, _last_number(queues))


def _may_listen_at(entry: Socket, address: str) -> bool:
    """Many apps have the same port, each at an IPv4 address of its own."""
    if not address or len(entry.address) != 8 or not (number := int(entry.address, 16)):
        return True
    return socket.inet_ntoa(number.to_bytes(4, sys.byteorder)) == address


def _last_number(field: str) -> int:
    return int(field.rpartition(":")[2], 16)
