"""The UDP socket by which notifiers exchange their reports."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import suppress

from picluster.errors import PiclusterError

LARGEST = 65_535
MOST_AT_ONCE = 200


class PeerSocket:
    """For IPv4 and IPv6. It never blocks."""

    def __init__(self, port: int, host: str = "") -> None:
        """Raises PiclusterError."""
        self._both = not host and socket.has_dualstack_ipv6()
        self._socket = socket.socket(socket.AF_INET6 if self._both else socket.AF_INET, socket.SOCK_DGRAM)
        try:
            if self._both:
                self._socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
            self._socket.bind((host, port))
        except OSError as error:
            self._socket.close()
            raise PiclusterError(f"cannot listen on UDP port {port}: {error.strerror}") from error
        self._socket.setblocking(False)

    def fileno(self) -> int:
        return self._socket.fileno()

    def send(self, datagram: bytes, host: str, port: int) -> None:
        """A datagram that cannot be sent counts as lost: the next one follows within seconds."""
        address = f"::ffff:{host}" if self._both and ":" not in host else host
        with suppress(OSError):
            place = socket.getaddrinfo(address, port, self._socket.family, socket.SOCK_DGRAM, flags=socket.AI_NUMERICHOST)
            self._socket.sendto(datagram, place[0][4])

    def received(self) -> Iterator[bytes]:
        with suppress(OSError):
            for _ in range(MOST_AT_ONCE):
                yield self._socket.recv(LARGEST)

    def close(self) -> None:
        self._socket.close()
