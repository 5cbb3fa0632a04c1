"""Tests ports: one node listens, others send a packet to each port, and the first tells what became of them.

A packet socket sees a packet before the firewall, and a raw socket after it (man 7 packet, man 7 raw). A port is blocked
only if the first saw the probe and the second did not, so a lost packet or a dead sender blames no firewall. Nothing has to
listen at the port. A TCP probe is a lone SYN, which no program notices.

Bytes 8 to 11 after the IP header are the run's token plus the sender's number: the payload in UDP, and the unused
acknowledgment number in TCP.
"""

from __future__ import annotations

import select
import socket
import struct
import time
from array import array
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node

ETH_P_IP = 0x0800
SO_ATTACH_FILTER = 26
SO_RCVBUFFORCE = 33
BUFFER_BYTES = 8 << 20
PROTOCOLS = {"tcp": socket.IPPROTO_TCP, "udp": socket.IPPROTO_UDP}
TOKEN_MASK = 0xFFFFFF00
COPIES = 2
"""Wi-Fi may lose one."""
ARRIVAL_S = 1.0
PASSAGE_S = 0.3
"""How long a packet that has arrived may take through the firewall of a busy node."""
SYN = 0x5002
"""A header of five words, and the flag (RFC 9293, section 3.1)."""

ProbeKey = tuple[int, str, int]
"""The sender's number, the protocol and the port."""
_listeners: list[socket.socket] = []
"""The packet socket and then the raw ones, from `listen_for_probes` until `collect_probes`."""


@frozen_dataclass
class Probe:
    address: str
    protocol: str
    port: int


@frozen_dataclass
class Arrival:
    """A probe that has reached a node's network interface."""

    sender: int
    protocol: str
    port: int
    source: str
    has_passed: bool


@contextmanager
def _explain_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise Failure(f"cannot send or receive test packets: {error}") from error


@_explain_errors()
def listen_for_probes(_node: Node, token: int) -> None:
    _close_listeners()
    # Classic BPF (man 7 socket): skip the IP header, load the mark, and keep the packet if it has the token.
    steps = ((0xB1, 0, 0, 0), (0x40, 0, 0, 8), (0x54, 0, 0, TOKEN_MASK), (0x15, 0, 1, token), (6, 0, 0, 128), (6, 0, 0, 0))
    program = array("B", b"".join(struct.pack("HBBI", *step) for step in steps))
    _listeners.append(socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ETH_P_IP)))
    _listeners.extend(socket.socket(socket.AF_INET, socket.SOCK_RAW, number) for number in PROTOCOLS.values())
    for listener in _listeners:
        listener.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", len(steps), program.buffer_info()[0]))
        try:
            listener.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, BUFFER_BYTES)
        except PermissionError:  # in a container
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
        listener.setblocking(False)


@_explain_errors()
def send_probes(_node: Node, token: int, sender: int, probes: Sequence[Probe]) -> tuple[Probe, ...]:
    """Return the probes that this node's own firewall has kept in."""
    return tuple(probe for probe in probes if not _send_probe(token + sender, probe))


def _send_probe(mark: int, probe: Probe) -> bool:
    """Return False if this node's own firewall has kept the probe in."""
    target = (probe.address, probe.port)
    with ExitStack() as sockets:
        try:
            link = sockets.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
            packet = struct.pack("!I", mark)
            if probe.protocol == "tcp":
                link.connect(target)  # sends nothing, and chooses the source address
                reserved = sockets.enter_context(socket.socket())
                reserved.bind((link.getsockname()[0], 0))
                packet = _build_syn(reserved.getsockname(), target, mark)
                link = sockets.enter_context(socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP))
        except OSError as error:
            if isinstance(error, PermissionError):
                raise
            return True  # there is no route, so the probe does not arrive
        try:
            for _ in range(COPIES):
                link.sendto(packet, target)
        except OSError as error:
            return not isinstance(error, PermissionError)
    return True


def _build_syn(source: tuple[str, int], target: tuple[str, int], mark: int) -> bytes:
    header = struct.pack("!HHIIHH", source[1], target[1], mark, mark, SYN, 1024)
    pseudo_header = socket.inet_aton(source[0]) + socket.inet_aton(target[0]) + struct.pack("!HH", socket.IPPROTO_TCP, 20)
    checksum = -int.from_bytes(pseudo_header + header, "big") % 0xFFFF  # RFC 1071
    return header + struct.pack("!HH", checksum, 0)


@_explain_errors()
def collect_probes(_node: Node, token: int, expected: int) -> list[Arrival]:
    """Return the probes that have reached this node. It waits only while some are missing, or have not passed."""
    if not _listeners:
        raise Failure("the connection was interrupted during the test")
    arrived: dict[ProbeKey, str] = {}
    passed: dict[ProbeKey, str] = {}
    deadline_s = time.monotonic() + ARRIVAL_S
    while len(arrived) < expected and select.select(_listeners[:1], [], [], max(0, deadline_s - time.monotonic()))[0]:
        arrived.update(_read_probes(_listeners[0], token))
    deadline_s = time.monotonic() + PASSAGE_S
    while arrived.keys() - passed.keys():
        if not (ready := select.select(_listeners[1:], [], [], max(0, deadline_s - time.monotonic()))[0]):
            break
        passed.update(probe for listener in ready for probe in _read_probes(listener, token))
    _close_listeners()
    return [Arrival(*probe, source, has_passed=probe in passed) for probe, source in arrived.items()]


def _read_probes(listener: socket.socket, token: int) -> Iterator[tuple[ProbeKey, str]]:
    """Yield each waiting probe with its source address. Other packets may have come before the filter was attached."""
    names = {number: name for name, number in PROTOCOLS.items()}
    with suppress(BlockingIOError):
        while True:
            packet = listener.recv(128)
            with suppress(struct.error, LookupError):
                port, mark = struct.unpack_from("!2xH4xI", packet, (packet[0] & 0xF) * 4)
                if mark & TOKEN_MASK == token:
                    yield (mark - token, names[packet[9]], port), socket.inet_ntoa(packet[12:16])


def _close_listeners() -> None:
    while _listeners:
        _listeners.pop().close()
