"""The service behind the floating address: a program that answers every datagram with its node's name.

    python -m picluster.lab.responder pi1 7777 10.77.0.100

A request is eight bytes, its number; the answer is the same eight bytes and the name. The program binds the floating address
whether or not this node has it now (IP_FREEBIND, man 7 ip), as proxies on such addresses do. So it need not know the holder:
the kernel delivers requests only while this node has the address. With 0.0.0.0 it answers at every address that the
node gets, for a cluster whose owner chooses them later.
"""

from __future__ import annotations

import os
import selectors
import socket
import sys
from collections.abc import Sequence
from contextlib import suppress

# These options are from linux/in.h and in6.h; Python's socket module does not name them.
IP_PKTINFO = 8
IP_FREEBIND = 15
IPV6_FREEBIND = 78
EVERY_ADDRESS = "0.0.0.0"  # noqa: S104  of a virtual Pi
REQUEST_BYTES = 8
PRIORITY = 1
"""A real-time priority above ordinary processes and below the agent. Fresh Pis run this file alone, so it imports nothing of
picluster."""


def open_socket(address: str, port: int) -> socket.socket:
    """Return a non-blocking UDP socket bound to the address, even if this machine does not have that address now."""
    ipv6 = ":" in address
    udp_socket = socket.socket(socket.AF_INET6 if ipv6 else socket.AF_INET, socket.SOCK_DGRAM)
    udp_socket.setsockopt(*((socket.IPPROTO_IPV6, IPV6_FREEBIND) if ipv6 else (socket.IPPROTO_IP, IP_FREEBIND)), 1)
    if address == EVERY_ADDRESS:
        # Passed back with the answer, this makes the address that was asked its source, which the gate goes by.
        udp_socket.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, 1)
    udp_socket.setblocking(False)
    udp_socket.bind((address, port))
    return udp_socket


def answer_requests(udp_socket: socket.socket, name: bytes) -> None:
    """Answer all waiting requests. If sending fails, the answer is lost: the address has just been removed."""
    if sys.platform == "win32":
        return  # it has no recvmsg, and no lab
    while True:
        try:
            request, destination, _, client = udp_socket.recvmsg(64, 64)
            udp_socket.sendmsg([request[:REQUEST_BYTES] + name], destination, 0, client)
        except BlockingIOError:
            return
        except OSError:
            continue


def main(arguments: Sequence[str]) -> None:
    """Answer requests with the node's name for ever. The arguments are that name, the port and the addresses."""
    name, port, *addresses = arguments
    with selectors.DefaultSelector() as selector:
        for address in addresses:
            selector.register(open_socket(address, int(port)), selectors.EVENT_READ)
        with suppress(OSError):  # an answer that waits for a CPU would count as an outage
            if sys.platform == "linux":
                os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(PRIORITY))
        print("ready", flush=True)
        while True:
            for key, _ in selector.select():
                assert isinstance(key.fileobj, socket.socket)
                answer_requests(key.fileobj, name.encode())


if __name__ == "__main__":
    main(sys.argv[1:])
