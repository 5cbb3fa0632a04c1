"""The client: sends 1,000 requests a second to the service behind a floating address, and records which node answered when.

    python -m picluster.lab.client 10.77.0.100 7777 --nodes pi1 pi2 pi3 [--audit WIRE ANSWERS]

Outages are measured by the client only, so it never talks to an agent. It writes records to its standard output, and
`picluster.lab.client_log` evaluates them.

It wakes up once a millisecond and does everything that is due: to wake up for every answer as well would cost twice as much.
Late requests are sent at once; if the client did not run for more than `MAX_LATENESS_NS`, the missed requests are skipped.

With `--audit` it is the auditor, too. Then it inherits two sockets of another machine in the network: WIRE, a packet socket
(man 7 packet) that sends frames and receives ARP, and ANSWERS, a UDP socket that receives the answers.
"""

from __future__ import annotations

import ipaddress
import os
import socket
import struct
import sys
import time
from collections.abc import Sequence

from picluster.core.console.options import Options, several, word
from picluster.core.console.parser import parse_options
from picluster.core.system.realtime import take_priority
from picluster.lab.client_log import (
    ANSWERED,
    ARP_ANSWERED,
    ARP_EVERY,
    AUDIT_ANSWERED,
    NOBODY,
    PERIOD_NS,
    SENT,
    STRANGER,
    pack_record,
)

ETHERNET_BROADCAST = b"\xff" * 6
TYPE_IPV4 = b"\x08\x00"
TYPE_ARP = b"\x08\x06"
ARP = struct.Struct("!HHBBH6s4s6s4s")
ARP_REQUEST = 1
ARP_REPLY = 2
ETHERNET_BYTES = 14
IPV4 = struct.Struct("!BBHHHBBH4s4s")
UDP = struct.Struct("!HHHH")
DONT_FRAGMENT = 0x4000
UDP_PROTOCOL = 17
MAX_LATENESS_NS = 20 * PERIOD_NS
REQUESTS_PER_FLUSH = 20
"""The number of requests between two writes to the standard output."""
NUMBER_BYTES = 8
PI_MAC_PREFIX = bytes.fromhex("dca6320000")
"""The first bytes of the virtual Pis' hardware addresses; the last byte is the Pi's number."""


class RecordWriter:
    """A writer of records that never waits for the reader: what does not fit into the pipe now is written later."""

    def __init__(self, output: int) -> None:
        os.set_blocking(output, False)
        self._output = output
        self._pending = bytearray()

    def add_record(self, kind: int, node: int, number: int, at_ns: int) -> None:
        """Buffer one record about a request or an answer until the next `flush`. `kind` is a constant such as `SENT` or
        `ANSWERED`, `node` the node's index, `number` the request's number, and `at_ns` the monotonic time."""
        self._pending += pack_record(kind, node, number, at_ns)

    def flush(self) -> None:
        """Write as many buffered records as fit into the pipe. Raises BrokenPipeError once the reader has ended."""
        try:
            del self._pending[: os.write(self._output, self._pending)]
        except BlockingIOError:
            return


class OrdinaryClient:
    """The ordinary client: a UDP socket, whose requests go where the kernel's ARP cache sends them."""

    def __init__(self, target: tuple[str, int], nodes: dict[bytes, int], reporter: RecordWriter) -> None:
        self._target = target
        self._nodes = nodes
        self._reporter = reporter
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.setblocking(False)

    def ask(self, number: int) -> None:
        """Send the request with this number to the floating address, and record it as sent even if sending fails."""
        self._reporter.add_record(SENT, NOBODY, number, time.monotonic_ns())
        try:
            self._socket.sendto(number.to_bytes(NUMBER_BYTES, "big"), self._target)
        except OSError:
            return  # no route, a full buffer, a refused port: sent and lost

    def listen(self) -> None:
        """Record all answers that have arrived, without waiting."""
        read_answers(self._socket, ANSWERED, self._nodes, self._reporter)


def build_broadcast_headers(mac: bytes, source: tuple[str, int], target: tuple[str, int], payload_bytes: int) -> bytes:
    """Return the Ethernet broadcast, IPv4 and UDP headers of a request. They can be reused, since the payload has a
    fixed length. That length is `payload_bytes`. `mac` is the sender's, and `source` and `target` are each an IP
    address and a port.

    An ordinary client sends to the machine in its ARP cache, and never learns that a second one would have answered,
    too. The auditor's frame has the Ethernet broadcast address and the floating IP address as its destinations. Linux
    accepts such packets (`drop_unicast_in_l2_multicast` is off by default), so each machine that has the address
    answers, and two answers to one question are proof that two have it.

    Formats: Ethernet II; ARP, RFC 826; IPv4, RFC 791, and its checksum, RFC 1071; UDP, RFC 768.
    """
    udp_length = UDP.size + payload_bytes
    from_address, to_address = (ipaddress.IPv4Address(host).packed for host, _ in (source, target))
    fields = (0x45, 0, IPV4.size + udp_length, 0, DONT_FRAGMENT, 64, UDP_PROTOCOL)
    checksum = internet_checksum(IPV4.pack(*fields, 0, from_address, to_address))
    # A UDP checksum of zero means no checksum.
    udp = UDP.pack(source[1], target[1], udp_length, 0)
    return ETHERNET_BROADCAST + mac + TYPE_IPV4 + IPV4.pack(*fields, checksum, from_address, to_address) + udp


def build_arp_request(mac: bytes, source: str, target: str) -> bytes:
    """Return an ARP request for the IP address `target`, as a broadcast frame. `mac` and `source` are the sender's MAC and
    IP address."""
    source_ip, target_ip = (ipaddress.IPv4Address(host).packed for host in (source, target))
    return ETHERNET_BROADCAST + mac + TYPE_ARP + ARP.pack(1, 0x0800, 6, 4, ARP_REQUEST, mac, source_ip, bytes(6), target_ip)


def parse_arp_reply_sender(frame: bytes, address: str) -> bytes | None:
    """Return the hardware address in an ARP answer for this IP address, or None if the frame is not such an answer.

    An announcement in the form of a reply is a broadcast, and not an answer.
    """
    if len(frame) < ETHERNET_BYTES + ARP.size or frame[:6] == ETHERNET_BROADCAST:
        return None
    _, _, _, _, operation, sender_mac, sender_ip, _, _ = ARP.unpack_from(frame, ETHERNET_BYTES)
    if operation != ARP_REPLY or sender_ip != ipaddress.IPv4Address(address).packed:
        return None
    return bytes(sender_mac)


def internet_checksum(header: bytes) -> int:
    """Return the 16-bit checksum of an IP header (RFC 1071)."""
    total: int = sum(struct.unpack(f"!{len(header) // 2}H", header))
    total = (total & 0xFFFF) + (total >> 16)
    return ~(total + (total >> 16)) & 0xFFFF


class Auditor:
    """A client that sends each request to all machines in the network, to detect two that answer for one address."""

    def __init__(
        self,
        wire: socket.socket,
        answers: socket.socket,
        target: tuple[str, int],
        nodes: dict[bytes, int],
        reporter: RecordWriter,
    ) -> None:
        self._wire = wire
        self._answers = answers
        self._host = target[0]
        self._nodes = nodes
        self._reporter = reporter
        self._arp_number = 0
        own_endpoint: tuple[str, int] = answers.getsockname()
        mac: bytes = wire.getsockname()[4]
        self._request = build_broadcast_headers(mac, own_endpoint, target, NUMBER_BYTES)
        self._arp_request = build_arp_request(mac, own_endpoint[0], self._host)

    def ask(self, number: int) -> None:
        """Broadcast the request with this number, and an ARP request after every `ARP_EVERY` requests. A failure to send is
        ignored."""
        try:
            self._wire.send(self._request + number.to_bytes(NUMBER_BYTES, "big"))
            if number % ARP_EVERY == 0:
                self._arp_number = number
                self._wire.send(self._arp_request)
        except OSError:
            return  # the network is down, or its queue is full: this question is skipped

    def listen(self) -> None:
        """Record all UDP answers and ARP replies that have arrived, without waiting."""
        read_answers(self._answers, AUDIT_ANSWERED, self._nodes, self._reporter)
        while True:
            try:
                frame = self._wire.recv(128)
            except OSError:
                return
            sender_mac = parse_arp_reply_sender(frame, self._host)
            if sender_mac is not None:
                node = sender_mac[-1] - 1 if sender_mac.startswith(PI_MAC_PREFIX) else STRANGER
                self._reporter.add_record(ARP_ANSWERED, node, self._arp_number, time.monotonic_ns())


def read_answers(udp_socket: socket.socket, kind: int, nodes: dict[bytes, int], reporter: RecordWriter) -> None:
    """Write a record of this `kind` for each answer that has arrived on the non-blocking socket. `nodes` maps the names in
    answers to node indexes; an unknown name is recorded as `STRANGER`."""
    while True:
        try:
            answer = udp_socket.recv(64)
        except BlockingIOError:
            return
        except OSError:
            continue  # an ICMP error of an earlier request
        node = nodes.get(answer[NUMBER_BYTES:], STRANGER)
        reporter.add_record(kind, node, int.from_bytes(answer[:NUMBER_BYTES], "big"), time.monotonic_ns())


def send_requests(clients: Sequence[OrdinaryClient | Auditor], reporter: RecordWriter) -> None:
    """Send a request each millisecond and record the answers, until BrokenPipeError shows that the reader has ended."""
    due_ns = time.monotonic_ns()
    number = 0
    while True:
        now_ns = time.monotonic_ns()
        if now_ns - due_ns > MAX_LATENESS_NS:
            due_ns = now_ns
        for client in clients:
            client.listen()
        while due_ns <= now_ns:
            for client in clients:
                client.ask(number)
            number += 1
            due_ns += PERIOD_NS
            if number % REQUESTS_PER_FLUSH == 0:
                reporter.flush()
        time.sleep(max(0, due_ns - time.monotonic_ns()) / 1e9)


class ClientOptions(Options):
    host: str = word("HOST", help="the floating address")
    port: int = word("PORT", parse=int, help="the port on which the nodes answer")
    nodes: tuple[str, ...] = several("--nodes", parse=str, help="the names of the nodes")
    audit: tuple[int, ...] = several("--audit", parse=int, help="the descriptors of the two sockets for the audit")


def main(arguments: Sequence[str]) -> int:
    """Run the client, and with --audit the auditor, until the reader of the records has ended. Return 0."""
    options = parse_options(ClientOptions, arguments, "picluster.lab.client")
    nodes = {name.encode(): index for index, name in enumerate(options.nodes)}
    target = (options.host, options.port)
    reporter = RecordWriter(sys.stdout.fileno())
    clients: list[OrdinaryClient | Auditor] = [OrdinaryClient(target, nodes, reporter)]
    if options.audit:
        wire, answers = (socket.socket(fileno=descriptor) for descriptor in options.audit)
        wire.setblocking(False)
        answers.setblocking(False)
        clients.append(Auditor(wire, answers, target, nodes, reporter))
    take_priority()  # where the system grants it: a client that waits for a CPU would record outages of its own
    try:
        send_requests(clients, reporter)
    except BrokenPipeError:
        return 0
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
