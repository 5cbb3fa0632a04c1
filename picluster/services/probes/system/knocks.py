"""Knocks at TCP ports without the programs behind them noticing.

The socket demands a higher TTL than answers have (RFC 5082), so the kernel drops them, and counts that. The handshake never
ends, and no program accepts a connection that it could log or hold against the caller. A socket filter would need root.
"""

from __future__ import annotations

import errno
import socket
import struct
import time
from collections.abc import Collection
from contextlib import ExitStack, suppress

from picluster.services.probes.ways import Place

IP_MINTTL = 21
IPV6_MINHOPCOUNT = 73
HIGHEST_TTL = 255
SYN_SENT = b"\2"
SO_MEMINFO = 55
MEMORY_COUNTERS = struct.Struct("9I")
"""The last one counts the dropped packets (linux/sock_diag.h)."""
RETRANSMITTED = struct.Struct("36xI")
"""`tcpi_retrans` of `struct tcp_info`. It counts a repeated segment only if the node's own firewall and routes have let that
out (`tcp_retransmit_skb` in net/ipv4/tcp_output.c)."""
WAITS_S = (0.01, 0.05, 0.2, 1.0)
"""The last look comes after the kernel has repeated the knock."""


def knock(places: Collection[Place]) -> dict[Place, bool]:
    """Return for each place whether TCP answers at all, also with a refusal. A place is left out if the knock did not leave
    this node, as behind `ufw default deny outgoing`."""
    with ExitStack() as sockets:
        waiting = {}
        for place in places:
            link = sockets.enter_context(_open_deaf_socket(place[0]))
            link.setblocking(False)
            if link.connect_ex(place) == errno.EINPROGRESS:
                waiting[place] = link
        answers: dict[Place, bool] = {}
        for wait_s in WAITS_S:
            if waiting:
                time.sleep(wait_s)
                outcomes = {place: _read_outcome(link) for place, link in waiting.items()}
                answers |= {place: outcome for place, outcome in outcomes.items() if outcome is not None}
                waiting = {place: link for place, link in waiting.items() if outcomes[place] is None}
        return answers | {place: False for place, link in waiting.items() if _has_left_node(link)}


def _has_left_node(link: socket.socket) -> bool:
    return bool(RETRANSMITTED.unpack(link.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, RETRANSMITTED.size))[0])


def silence_port(port: int) -> socket.socket:
    """Return a socket that keeps the node from refusing connections to the port, unless another program has it."""
    listener = _open_deaf_socket("")
    with suppress(OSError):
        listener.bind(("", port))
        listener.listen(1)
    return listener


def _open_deaf_socket(address: str) -> socket.socket:
    link = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    option = (socket.IPPROTO_IPV6, IPV6_MINHOPCOUNT) if ":" in address else (socket.IPPROTO_IP, IP_MINTTL)
    link.setsockopt(*option, HIGHEST_TTL)
    return link


def _read_outcome(link: socket.socket) -> bool | None:
    """Return whether TCP has answered, or None if it still may. An answer with the highest TTL is not dropped."""
    if link.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) != SYN_SENT:
        return link.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) in (0, errno.ECONNREFUSED)
    counters = MEMORY_COUNTERS.unpack(link.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, MEMORY_COUNTERS.size))
    return True if counters[-1] else None
