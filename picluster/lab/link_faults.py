"""A faulty cable: a program that forwards frames between a machine and the switch, and repeats and delays some of them.

    python -m picluster.lab.link_faults MACHINE SWITCH REPEATED LATE LATE_MS

MACHINE and SWITCH are packet sockets (man 7 packet) on the two ends of the cut cable; REPEATED and LATE are percentages of
the agents' datagrams. All other frames pass unchanged, since the client could not measure outages with late answers. A late
frame arrives after frames that were sent later, so frames are reordered, too. netem could do this, but not all kernels have
it.

Frames keep the header that the kernel puts before them (PACKET_VNET_HDR; struct virtio_net_hdr): virtual interfaces leave
some checksums to be computed later, and this header says which.
"""

from __future__ import annotations

import heapq
import random
import select
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import DEFAULT_PORT
from picluster.core.system.realtime import take_priority
from picluster.lab.processes import start_module_and_wait

# linux/if_packet.h, linux/if_ether.h
SOL_PACKET = 263
PACKET_VNET_HDR = 15
PACKET_IGNORE_OUTGOING = 23
ETH_P_ALL = 0x0003
LONGEST_FRAME = 1 << 17
VNET_HEADER = 10
ETHERNET = 14
UDP_OFFSETS = {(b"\x08\x00", 9): 20, (b"\x86\xdd", 6): 40}
"""The length of the IP header, after which the UDP ports follow. The key is the type of the frame and the offset of the
protocol in its IP header."""
UDP = 17


@frozen_dataclass
class Flaws:
    """The faults of a cable."""

    repeated_percent: int
    late_percent: int
    late_ms: int
    """The longest delay of a frame."""

    def draw_delays_ns(self, chance: random.Random) -> list[int]:
        """Return a random delay for each copy of a frame. Mostly there is only the frame itself, without a delay."""
        copies = 1 + (chance.randrange(100) < self.repeated_percent)
        return [self._draw_delay_ns(chance) for _ in range(copies)]

    def _draw_delay_ns(self, chance: random.Random) -> int:
        """Return a random delay of up to `late_ms` for `late_percent` of the calls, and 0 for the others."""
        if chance.randrange(100) >= self.late_percent:
            return 0
        return chance.randrange(1, self.late_ms * NS_PER_MS + 1)


def start_faulty_cable(create_interfaces: Callable[[], Iterable[str]], log: Path, flaws: Flaws) -> subprocess.Popen[bytes]:
    """Start the program that forwards frames, with faults, between two interfaces of this thread's network namespace. Its
    errors are appended to the file `log`.

    `create_interfaces` is called only once the program is ready, since its start takes longer than a lease. Raises LabError
    if the program does not start.
    """
    packet_sockets = [_open_packet_socket(), _open_packet_socket()]
    try:
        descriptors = [packet_socket.fileno() for packet_socket in packet_sockets]
        numbers = (*descriptors, flaws.repeated_percent, flaws.late_percent, flaws.late_ms)
        process = start_module_and_wait("picluster.lab.link_faults", map(str, numbers), log, keep=descriptors)
        for packet_socket, interface in zip(packet_sockets, create_interfaces(), strict=True):
            packet_socket.bind((interface, ETH_P_ALL))
        return process
    finally:
        for packet_socket in packet_sockets:
            packet_socket.close()


def _open_packet_socket() -> socket.socket:
    """Return a packet socket that receives nothing until it is bound to an interface."""
    packet_socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    packet_socket.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    packet_socket.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
    return packet_socket


def is_agent_datagram(frame: bytes, port: int = DEFAULT_PORT) -> bool:
    """Return whether this frame, which begins with the kernel's header, is a datagram between agents."""
    ip_at = VNET_HEADER + ETHERNET
    for (kind, protocol_at), ports_at in UDP_OFFSETS.items():
        if frame[ip_at - 2 : ip_at] == kind and frame[ip_at + protocol_at : ip_at + protocol_at + 1] == bytes([UDP]):
            return frame[ip_at + ports_at + 2 : ip_at + ports_at + 4] == port.to_bytes(2, "big")
    return False


class Cable:
    """The two ends of a cable, and the delayed frames between them."""

    def __init__(self, machine: socket.socket, switch: socket.socket, flaws: Flaws, chance: random.Random) -> None:
        self._opposite_ends = {machine: switch, switch: machine}
        self._flaws = flaws
        self._chance = chance
        self._delayed_frames: list[tuple[int, int, socket.socket, bytes]] = []
        self._sequence_number = 0

    def run(self) -> None:
        """Forward frames for ever."""
        while True:
            self._send_due_frames()
            wait_s = max(0, self._delayed_frames[0][0] - time.monotonic_ns()) / 1e9 if self._delayed_frames else None
            for end in select.select(list(self._opposite_ends), [], [], wait_s)[0]:
                self._forward_frames(end)

    def _forward_frames(self, end: socket.socket) -> None:
        """Forward all frames that have arrived at one end of the cable, repeating or delaying some of the agents'
        datagrams."""
        while True:
            try:
                frame = end.recv(LONGEST_FRAME)
            except OSError:
                return  # there is no more, or the interface is down
            for delay_ns in self._flaws.draw_delays_ns(self._chance) if is_agent_datagram(frame) else (0,):
                if delay_ns:
                    self._sequence_number += 1
                    heapq.heappush(
                        self._delayed_frames,
                        (time.monotonic_ns() + delay_ns, self._sequence_number, self._opposite_ends[end], frame),
                    )
                else:
                    _send_or_drop(self._opposite_ends[end], frame)

    def _send_due_frames(self) -> None:
        while self._delayed_frames and self._delayed_frames[0][0] <= time.monotonic_ns():
            _, _, end, frame = heapq.heappop(self._delayed_frames)
            _send_or_drop(end, frame)


def _send_or_drop(end: socket.socket, frame: bytes) -> None:
    try:
        end.send(frame)
    except OSError:
        return  # the far side is down: lost, as on any cable


def main(arguments: Sequence[str]) -> None:
    """Forward frames between two inherited sockets for ever, with the faults that the arguments give."""
    machine, switch, *flaws = map(int, arguments)
    ends = [socket.socket(fileno=descriptor) for descriptor in (machine, switch)]
    for end in ends:
        end.setblocking(False)
    take_priority()  # where the system grants it: a cable must not wait for a CPU
    print("ready", flush=True)
    Cable(ends[0], ends[1], Flaws(*flaws), random.Random()).run()


if __name__ == "__main__":
    main(sys.argv[1:])
