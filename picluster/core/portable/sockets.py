"""Socket options and queries that not every system has."""

from __future__ import annotations

import socket
import struct
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress

if sys.platform == "win32":
    import ctypes
else:
    import fcntl
    import resource
    import termios


NO_BYTES = bytes(4)
PROBE_DESCRIPTORS = 1024
SIO_TCP_INITIAL_RTO = 0x98000011
ONE_SYN = struct.pack("HBx", 0xFFFF, 0xFE)
"""TCP_INITIAL_RTO_PARAMETERS of mstcpip.h: the usual round trip, and no repetitions."""


def limit_unacknowledged(connection: socket.socket, seconds: float) -> None:
    """End the connection when sent data is not acknowledged for so long (man 7 tcp). Other systems keep their own limit."""
    if sys.platform == "linux":
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(seconds * 1000))


def share_port(receiver: socket.socket) -> None:
    """Allow the socket to bind a multicast port that other programs use too."""
    receiver.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    if sys.platform != "win32":
        receiver.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)


def is_drained(descriptor: int) -> bool:
    """Tell whether a socket is known to have no more data (FIONREAD, man 7 udp). That is faster than an exception."""
    return sys.platform != "win32" and fcntl.ioctl(descriptor, termios.FIONREAD, NO_BYTES) == NO_BYTES


def open_probe_socket(family: socket.AddressFamily) -> socket.socket:
    """Create a TCP socket that does not block, reports a refusal at once, and resets its connection when it is closed.

    Windows answers a refusal by trying again for two seconds (Microsoft's KB 175523), unless repetitions are turned off.
    """
    probe = socket.socket(family, socket.SOCK_STREAM)
    probe.setblocking(False)
    probe.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("HH" if sys.platform == "win32" else "ii", 1, 0))
    if sys.platform == "win32":
        handle = ctypes.c_void_p(probe.fileno())
        code = ctypes.c_ulong(SIO_TCP_INITIAL_RTO)
        returned = ctypes.c_ulong()
        ctypes.windll.ws2_32.WSAIoctl(handle, code, ONE_SYN, len(ONE_SYN), None, 0, ctypes.byref(returned), None, None)
    return probe


@contextmanager
def allow_fast_probing() -> Iterator[None]:
    """Let the block send hundreds of probes a second. On Windows, raise the timer resolution for the block. Elsewhere, try
    to raise the limit of open files, which stays raised.

    By default Windows rounds waits up to 16 ms, and macOS allows a program 256 descriptors.
    """
    if sys.platform == "win32":
        ctypes.windll.winmm.timeBeginPeriod(1)
        try:
            yield
        finally:
            ctypes.windll.winmm.timeEndPeriod(1)
    else:
        soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        if 0 <= soft_limit < PROBE_DESCRIPTORS:
            with suppress(ValueError, OSError):  # the hard limit is lower
                resource.setrlimit(resource.RLIMIT_NOFILE, (PROBE_DESCRIPTORS, hard_limit))
        yield
