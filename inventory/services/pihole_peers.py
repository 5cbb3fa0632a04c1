"""Carries signed messages to and from the Pi that has the floating address. It is a part of pihole-sync."""

import hmac
import json
import socket
from collections.abc import Callable
from contextlib import suppress
from socketserver import StreamRequestHandler, TCPServer
from typing import Any

from picluster.service_recipes.pihole_api import (
    FAILURES,
    RefusedError,
)

LONGEST_MESSAGE = 32 << 20
IP_FREEBIND = 15


def holds(address: str) -> bool:
    """Tell whether this Pi has the address. The kernel sends to an address of this Pi from that very address."""
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((address, 9))
        return bool(probe.getsockname()[0] == probe.getpeername()[0])


def send_message(connection: socket.socket, key: bytes, message: object) -> None:
    """Send the message's HMAC and its JSON, and close the sending side: each direction carries one message."""
    text = json.dumps(message).encode()
    connection.sendall(hmac.digest(key, text, "sha256") + text)
    connection.shutdown(socket.SHUT_WR)


def receive_message(connection: socket.socket, key: bytes) -> Any:
    """Read one JSON message from the connection, and return it. Raises RefusedError if its HMAC is wrong."""
    with connection.makefile("rb") as stream:
        seal = stream.read(32)
        text = stream.read(LONGEST_MESSAGE)
    if not hmac.compare_digest(seal, hmac.digest(key, text, "sha256")):
        raise RefusedError("the Pi with the address has another pihole-sync-key. Run: picluster up")
    return json.loads(text)


class Server(TCPServer):
    """Listens at the floating address, also while another Pi has it."""

    allow_reuse_address = True

    def __init__(self, place: tuple[str, int], key: bytes, answer: Callable[[Any], object]) -> None:
        """Listen at `place`, and reply to each message that is signed with `key` with the result of `answer`."""

        class Handler(StreamRequestHandler):
            timeout = 10

            def handle(self) -> None:
                """Read one message from another Pi, and send the reply. Failures are ignored."""
                with suppress(*FAILURES):  # the other side reports it
                    send_message(self.connection, key, answer(receive_message(self.connection, key)))

        self.address_family = socket.AF_INET6 if ":" in place[0] else socket.AF_INET
        super().__init__(place, Handler)

    def server_bind(self) -> None:
        """Bind the socket with IP_FREEBIND, which works while another Pi has the address."""
        self.socket.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)
        super().server_bind()


def ask_holder(place: tuple[str, int], key: bytes, message: object) -> Any:
    """Send a message to the Pi that has the floating address, and return its reply. Raises RefusedError."""
    try:
        with socket.create_connection(place, 10) as connection:
            send_message(connection, key, message)
            return receive_message(connection, key)
    except OSError as error:
        raise RefusedError(f"pihole-sync at {place[0]} does not answer: {error}") from error
