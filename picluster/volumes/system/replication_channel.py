"""Requests between the replicators, or the certificate daemons, of two nodes: a line of JSON each way, over TLS.

All nodes of a cluster have the same key and certificate, which `picluster up` brings: whoever has it belongs to the cluster.
No name and no date is checked, since boards without a battery begin in 1970. So a request says which node it is for: a
router may have given that node's address to another one, or to the caller itself.

A request may be followed by data, in pieces with their length (4 bytes, big-endian); a length of 0 ends it.
"""

from __future__ import annotations

import json
import socket
import ssl
import struct
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Any, BinaryIO

from picluster.errors import PiclusterError, VolumeError

LENGTH = struct.Struct("!I")
LONGEST_PIECE = 1 << 20
LONGEST_LINE = 1 << 16
CONNECT_S = 2.0
ANSWER_S = 60.0
REQUEST_S = 8.0
"""How long a caller may take to send its request."""
TRANSFER_S = 900.0
"""How long a node that is alive may pause during a transfer: a card can take minutes to write what is in memory."""
KEEPALIVE = (("TCP_KEEPIDLE", 3), ("TCP_KEEPINTVL", 1), ("TCP_KEEPCNT", 8))
"""A node that has died is noticed after 11 s, unless data waits to be sent to it (man 7 tcp)."""
UNSENT_MS = 60_000
"""How long data may wait to be sent."""
SEND_BUFFER_BYTES = 200_000
"""The most that a large transfer can put into the queues of the link, in which small rounds wait too."""
ADDRESSEE = "addressee"
MOST_CALLERS = 128
"""The most connections that are served at once. In a takeover, each volume asks at the same moment."""

Answer = dict[str, Any]
Handle = Callable[[Answer, Iterator[bytes]], Answer]
"""Answers a request; the second argument is the data after it. Raises PiclusterError."""


def call(
    place: tuple[str, int],
    key: Path,
    request: Answer,
    pieces: Iterable[bytes] = (),
    answer_s: float = ANSWER_S,
    error: type[PiclusterError] = VolumeError,
    node: str = "",
) -> Answer:
    """Send a request and its data over TLS to another node, and return the answer.

    `place` is that node's address and port, and `key` the file with the nodes' key and certificate. Raises `error` if the
    node does not answer, or refuses. `pieces` is the data that follows the request. `answer_s` is the timeout for each send
    and for the answer. With `node`, any other one refuses.
    """
    try:
        context = _load_client_context(key, key.read_bytes())
        with _connect(place, min(answer_s, REQUEST_S)) as tcp_socket, context.wrap_socket(tcp_socket) as channel:
            channel.settimeout(answer_s)
            _set_tcp_options(channel)
            channel.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, UNSENT_MS)
            channel.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
            channel.sendall(json.dumps({**request, ADDRESSEE: node} if node else request).encode() + b"\n")
            for piece in pieces:
                channel.sendall(LENGTH.pack(len(piece)) + piece)
            channel.sendall(LENGTH.pack(0))
            with channel.makefile("rb") as answers:
                answer: Answer = json.loads(answers.readline(LONGEST_LINE))
    except (OSError, ValueError) as cause:
        raise error(f"{place[0]} is not responding: {cause}") from cause
    if "error" in answer:
        raise error(str(answer["error"]))
    return answer


@lru_cache(maxsize=1)
def _load_client_context(key: Path, _content: bytes) -> ssl.SSLContext:
    """Return the TLS context for calls with this key file. Making one takes as long as a handshake, so it is cached while
    the file has this content."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_cert_chain(key)
    context.load_verify_locations(key)
    return context


def find_source_address(peer_address: str) -> str:
    """Return the IP address from which this node reaches a peer. Raises VolumeError."""
    family = socket.AF_INET6 if ":" in peer_address else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as route:
        try:
            route.connect((peer_address, 1))  # sends nothing
        except OSError as error:
            raise VolumeError(f"no route to {peer_address}: {error.strerror}") from error
        return str(route.getsockname()[0])


class ReplicationServer:
    """Answers requests, each in a thread."""

    def __init__(self, port: int, key: Path, handle: Handle, node: str = "") -> None:
        """Listen on the port, and start accepting requests in the background. Raises OSError if the port is taken, or the
        key cannot be read."""
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._context.load_cert_chain(key)
        self._context.load_verify_locations(key)
        self._context.verify_mode = ssl.CERT_REQUIRED
        self._handle = handle
        self._node = node
        self._free_slots = threading.Semaphore(MOST_CALLERS)
        has_ipv6 = socket.has_dualstack_ipv6()
        family = socket.AF_INET6 if has_ipv6 else socket.AF_INET
        self._listener = socket.create_server(("", port), family=family, dualstack_ipv6=has_ipv6)
        self.port: int = self._listener.getsockname()[1]
        threading.Thread(target=self._accept_connections, daemon=True).start()

    def close(self) -> None:
        """Stop accepting connections."""
        with suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept_connections(self) -> None:
        """Serve each new connection in a thread until the server is closed. Connections beyond `MOST_CALLERS` are
        dropped."""
        while True:
            try:
                tcp_socket, _ = self._listener.accept()
            except OSError:
                return
            tcp_socket.settimeout(REQUEST_S)
            if not self._free_slots.acquire(blocking=False):
                tcp_socket.close()
                continue
            threading.Thread(target=self._serve_connection, args=(tcp_socket,), daemon=True).start()

    def _serve_connection(self, tcp_socket: socket.socket) -> None:
        """Do the TLS handshake, answer one request, and close the connection. Network errors are ignored."""
        try:
            with (
                suppress(OSError, ValueError),
                tcp_socket,
                self._context.wrap_socket(tcp_socket, server_side=True) as channel,
            ):
                self._answer_request(channel)
        finally:
            self._free_slots.release()

    def _answer_request(self, channel: ssl.SSLSocket) -> None:
        """Read one request, pass it to the handler, and send back the answer or the handler's error."""
        with channel.makefile("rb") as incoming:
            request = json.loads(incoming.readline(LONGEST_LINE))
            pieces = _read_pieces(incoming)
            channel.settimeout(TRANSFER_S)
            _set_tcp_options(channel)
            try:
                if (addressee := request.pop(ADDRESSEE, self._node)) != self._node:
                    raise VolumeError(f"expected {addressee} at this address, but reached {self._node}")
                answer = self._handle(request, pieces)
            except PiclusterError as error:
                answer = {"error": str(error)}
            for _ in pieces:
                pass  # closing before everything was read would reset the connection, and lose the answer
            channel.sendall(json.dumps(answer).encode() + b"\n")


def _connect(place: tuple[str, int], handshake_s: float) -> socket.socket:
    """A node whose kernel has answered is alive, so its busy replicator gets more time for the handshake of TLS."""
    tcp_socket = socket.create_connection(place, CONNECT_S)
    tcp_socket.settimeout(max(CONNECT_S, handshake_s))
    return tcp_socket


def _set_tcp_options(channel: socket.socket) -> None:
    """Turn on keepalive probes, so that a dead peer is noticed, and have small writes sent at once."""
    channel.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # the end of a request is a small write of its own
    channel.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in KEEPALIVE:
        channel.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)


def _read_pieces(incoming: BinaryIO) -> Iterator[bytes]:
    """Yield the pieces of data that follow a request. Raises OSError if the data ends too early."""
    while True:
        length_prefix = incoming.read(LENGTH.size)
        if len(length_prefix) < LENGTH.size:
            raise OSError("the connection closed unexpectedly")
        (length,) = LENGTH.unpack(length_prefix)
        if length == 0:
            return
        piece = incoming.read(length) if length <= LONGEST_PIECE else b""
        if len(piece) < length:
            raise OSError("the connection closed unexpectedly")
        yield piece
