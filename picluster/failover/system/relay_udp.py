"""UDP between agents on one machine, through a relay that can drop datagrams like a network.

Between processes of one machine no cable can be cut, and no datagram is lost. So the lab has a relay
(`picluster.lab.relay`), and agents whose configuration names its port send everything there. Each datagram begins with a
port, two bytes in network order: to the relay that of the receiver, from the relay that of the sender. All are on 127.0.0.1,
so the port is enough.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Collection

from picluster.core.interfaces import ALL_DESCRIPTORS
from picluster.core.model.endpoint import Endpoint
from picluster.errors import KernelError
from picluster.failover.wire import LONGEST_DATAGRAM

HOST = "127.0.0.1"
PORT = struct.Struct("!H")
LONGEST_FRAME = PORT.size + LONGEST_DATAGRAM
MOST_AT_ONCE = 256
"""The most datagrams that one `receive` returns."""


class RelayedDatagrams:
    """The port `Datagrams` through a relay. `port` 0 selects a free one. Raises KernelError if the port is in use."""

    def __init__(self, port: int, switch: int) -> None:
        """Bind a UDP socket to `port` on loopback. `switch` is the port of the relay."""
        self._relay = (HOST, switch)
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.setblocking(False)
        try:
            self._socket.bind((HOST, port))
        except OSError as error:
            self._socket.close()
            raise KernelError(f"cannot listen on {HOST}:{port}: {error.strerror}. Set another port for the node") from error

    @property
    def port(self) -> int:
        return int(self._socket.getsockname()[1])

    def filenos(self) -> tuple[int, ...]:
        """Return the descriptor of the socket, which becomes readable when a datagram arrives."""
        return (self._socket.fileno(),)

    def send(self, to: Endpoint, data: bytes) -> None:
        """Send a datagram through the relay, ignoring errors. Only the receiver's port is used, since all hosts are this
        one."""
        try:
            self._socket.sendto(PORT.pack(to.port) + data, self._relay)
        except OSError:
            return  # the relay has ended, or its queue is full: the datagram is lost

    def receive(self, _readable: Collection[int] = ALL_DESCRIPTORS, /) -> list[tuple[Endpoint, bytes]]:
        """Return the original sender and the content of each datagram that has arrived from the relay. Others are
        ignored."""
        datagrams = []
        for _ in range(MOST_AT_ONCE):
            try:
                frame, source = self._socket.recvfrom(LONGEST_FRAME + 1)
            except BlockingIOError:
                break
            except ConnectionError:
                continue  # some systems report here that the relay did not receive an earlier datagram
            if source == self._relay and len(frame) >= PORT.size:
                datagrams.append((Endpoint(HOST, PORT.unpack_from(frame)[0]), frame[PORT.size :]))
        return datagrams

    def close(self) -> None:
        self._socket.close()
