"""Sends and receives UDP datagrams: one socket each for IPv4 and IPv6, on the same port, both non-blocking.

Two sockets, since an IPv6 socket that also accepts IPv4 shows peers as `::ffff:192.168.1.11`, so an endpoint would have two
spellings. With IPV6_V6ONLY both families can use one port (RFC 3493 section 5.3). A machine without IPv6 has one socket.

The datagrams are few and small, but must not wait behind a download. So they have DSCP CS6, the class for network control in
RFC 4594, like routing protocols: switches that support it prefer them, and Wi-Fi puts them in its voice queue (mac80211 uses
the upper three bits of the DSCP as the WMM priority). SO_PRIORITY 6 does the same for this machine's queues, without a
privilege (socket(7)). A network may ignore both.

Hosts are numeric, since resolving a name would block. IPv6 link-local hosts contain their zone, `fe80::1%eth0`; its
interface is looked up for each datagram, since a replugged Ethernet adapter has another index.
"""

from __future__ import annotations

import contextlib
import errno
import socket
from collections.abc import Collection, Sequence
from typing import TypeVar

from picluster.core.interfaces import ALL_DESCRIPTORS
from picluster.core.model.endpoint import Endpoint
from picluster.core.portable.sockets import is_drained
from picluster.errors import KernelError
from picluster.failover.wire import LONGEST_DATAGRAM

MOST_AT_ONCE = 256
"""The most datagrams that one `receive` returns, so that a flood cannot delay the loop's timers."""
RECEIVE_BUFFER_BYTES = 256 * 1024
"""Space for some hundred datagrams, as the kernel counts them: a burst that arrives while the agent is busy. More would only
keep outdated datagrams for a frozen agent. The kernel's limit is net.core.rmem_max."""
_CLASS_CS6 = 48 << 2
_PRIORITY = 6
_EVERY_HOST = ("0.0.0.0", "::")  # noqa: S104  peers may be on any interface; datagrams are authenticated
_FREE_PORT_TRIES = 32
_CACHE_SIZE = 256
"""The number of endpoints whose addresses are cached."""
_NO_SUCH_FAMILY = {errno.EAFNOSUPPORT, errno.EPROTONOSUPPORT, errno.EADDRNOTAVAIL}
_ADVICE_BY_ERRNO = {
    errno.EADDRINUSE: "Another agent or program is using this port: stop it, or give the cluster another port",
    errno.EADDRNOTAVAIL: "No interface has this address: fix the `hosts` key, or omit it to listen everywhere",
    errno.EACCES: "Ports below 1024 need CAP_NET_BIND_SERVICE: choose a higher one",
}

_SocketAddress = tuple[str, int] | tuple[str, int, int, int]
_Key = TypeVar("_Key")
_Value = TypeVar("_Value")


class UdpDatagrams:
    """The port `Datagrams` on real sockets. `port` 0 uses a free one, the same for both families; `hosts` are own addresses
    to listen on, by default all. Raises `KernelError` if a port or an address is not available."""

    def __init__(self, port: int = 0, hosts: Sequence[str] = ()) -> None:
        self._sockets = _open_sockets(port, hosts)
        self._filenos = tuple(udp_socket.fileno() for udp_socket in self._sockets)
        self._port: int = self._sockets[0].getsockname()[1]
        self._own_addresses = [
            (udp_socket, udp_socket.family, _ip_to_int(udp_socket.family, udp_socket.getsockname()[0]))
            for udp_socket in self._sockets
        ]
        self._routes: dict[Endpoint, tuple[socket.socket, _SocketAddress]] = {}
        """The socket to send from and the socket address to send to, by receiver."""
        self._sources: dict[_SocketAddress, Endpoint] = {}

    @property
    def port(self) -> int:
        return self._port

    def filenos(self) -> tuple[int, ...]:
        """Return the descriptors of the sockets, which become readable when a datagram arrives."""
        return self._filenos

    def send(self, to: Endpoint, data: bytes) -> None:
        """Send one datagram. If that fails, it is silently lost."""
        # No route, no such interface, a full buffer: the datagram is lost, and the next heartbeat tries again.
        try:
            udp_socket, address = self._routes.get(to) or self._find_route(to)
            udp_socket.sendto(data, address)
        except OSError:
            return

    def receive(self, readable: Collection[int] = ALL_DESCRIPTORS, /) -> list[tuple[Endpoint, bytes]]:
        """Return the source and content of up to `MOST_AT_ONCE` datagrams from the `readable` sockets, oldest first on each.
        One of more than 1,200 bytes is cut to 1,201, so that the decoder refuses it as too long and counts it with the other
        errors."""
        datagrams = []
        for udp_socket, fileno in zip(self._sockets, self._filenos, strict=False):
            if fileno not in readable:
                continue
            for _ in range(MOST_AT_ONCE // len(self._sockets)):
                try:
                    data, source = udp_socket.recvfrom(LONGEST_DATAGRAM + 1)
                except OSError:  # usually BlockingIOError: nothing has arrived
                    break
                datagrams.append((self._sources.get(source) or self._resolve_source(source), data))
                # Usually there is no other datagram, and this check is faster than an exception.
                if is_drained(fileno):
                    break
        return datagrams

    def close(self) -> None:
        for udp_socket in self._sockets:
            udp_socket.close()
        self._sockets = []
        self._filenos = ()
        self._own_addresses = []
        self._routes.clear()

    def _find_route(self, receiver: Endpoint) -> tuple[socket.socket, _SocketAddress]:
        """Return the socket to send from and the receiver's socket address, and cache them. Raises OSError if there is no
        route.

        A host with a zone is not cached, since its interface can return with another index.
        """
        family, address = _to_socket_address(receiver)
        route = self._choose_socket(family, address[0]), address
        if "%" not in receiver.host:
            _store_in_cache(self._routes, receiver, route)
        return route

    def _resolve_source(self, address: _SocketAddress) -> Endpoint:
        """Convert a sender's socket address to an endpoint, and cache it unless it has a zone."""
        endpoint = _to_endpoint(address)
        if "%" not in endpoint.host:
            _store_in_cache(self._sources, address, endpoint)
        return endpoint

    def _choose_socket(self, family: int, host: str) -> socket.socket:
        """Return the socket from which to send to the host. If several addresses of the family are bound, it is the one with
        the longest prefix in common with the host (RFC 6724 section 5, rule 8)."""
        candidates = [
            (udp_socket, number) for udp_socket, socket_family, number in self._own_addresses if socket_family == family
        ]
        if not candidates:
            raise OSError(errno.EAFNOSUPPORT, "no socket of this family")
        if len(candidates) == 1:
            return candidates[0][0]
        target = _ip_to_int(family, host)
        return min(candidates, key=lambda candidate: (candidate[1] ^ target).bit_length())[0]


def _store_in_cache(cache: dict[_Key, _Value], key: _Key, value: _Value) -> None:
    if len(cache) >= _CACHE_SIZE:
        cache.clear()
    cache[key] = value


def _open_sockets(port: int, hosts: Sequence[str]) -> list[socket.socket]:
    """Return UDP sockets for the hosts, all bound to one port. With port 0 several are tried, since a port that is free for
    one family may be in use for the other."""
    for _ in range(_FREE_PORT_TRIES):
        try:
            return _bind_all(port, hosts)
        except KernelError as error:
            is_in_use = isinstance(error.__cause__, OSError) and error.__cause__.errno == errno.EADDRINUSE
            if port or not is_in_use:
                raise
    raise KernelError(f"no UDP port is free for all of {', '.join(hosts or _EVERY_HOST)}. Set a port")


def _bind_all(port: int, hosts: Sequence[str]) -> list[socket.socket]:
    """Bind a UDP socket to the same port on each host; by default on all IPv4 and IPv6 addresses. Raises KernelError with
    advice. `hosts` are IP addresses of this machine; an empty list selects the default."""
    with contextlib.ExitStack() as undo:
        sockets: list[socket.socket] = []
        for host in hosts or _EVERY_HOST:
            try:
                udp_socket = undo.enter_context(_bind(Endpoint(host, port)))
            except OSError as error:
                if not hosts and error.errno in _NO_SUCH_FAMILY:
                    continue
                fix = _ADVICE_BY_ERRNO.get(error.errno or 0, "`hosts` needs local IP addresses, not names")
                raise KernelError(f"cannot listen on {Endpoint(host, port)}: {error.strerror or error}. {fix}") from error
            sockets.append(udp_socket)
            port = udp_socket.getsockname()[1]
        if not sockets:
            raise KernelError("this machine has neither IPv4 nor IPv6. Bring up a network interface, at least `lo`")
        undo.pop_all()
        return sockets


def _bind(endpoint: Endpoint) -> socket.socket:
    """Return a non-blocking UDP socket with high priority that is bound to the endpoint."""
    family, address = _to_socket_address(endpoint)
    udp_socket = socket.socket(family, socket.SOCK_DGRAM)
    try:
        udp_socket.settimeout(0)  # non-blocking
        if family == socket.AF_INET6:
            udp_socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        udp_socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
        _set_high_priority(udp_socket)
        udp_socket.bind(address)
    except BaseException:
        udp_socket.close()
        raise
    return udp_socket


def _set_high_priority(udp_socket: socket.socket) -> None:
    """Give the socket's packets the class CS6 and a high priority, ignoring errors. The priority is set last, since setting
    the class of an IPv4 socket changes it (ip(7))."""
    options = [
        (socket.IPPROTO_IPV6, socket.IPV6_TCLASS, _CLASS_CS6)
        if udp_socket.family == socket.AF_INET6
        else (socket.IPPROTO_IP, socket.IP_TOS, _CLASS_CS6)
    ]
    if hasattr(socket, "SO_PRIORITY"):  # Linux only
        options.append((socket.SOL_SOCKET, socket.SO_PRIORITY, _PRIORITY))
    for option in options:
        with contextlib.suppress(OSError):
            udp_socket.setsockopt(*option)


def _to_socket_address(endpoint: Endpoint) -> tuple[socket.AddressFamily, _SocketAddress]:
    """Return the address family and the socket address of an endpoint. Raises OSError if the host is not numeric, or its
    zone is no interface."""
    if ":" not in endpoint.host:
        socket.inet_pton(socket.AF_INET, endpoint.host)
        return socket.AF_INET, (endpoint.host, endpoint.port)
    host, _, zone = endpoint.host.partition("%")
    socket.inet_pton(socket.AF_INET6, host)
    return socket.AF_INET6, (host, endpoint.port, 0, socket.if_nametoindex(zone) if zone else 0)


def _to_endpoint(source: _SocketAddress) -> Endpoint:
    """Convert a socket address to an endpoint. A link-local IPv6 host gets its interface as the zone."""
    if len(source) == 2 or not source[3]:
        return Endpoint(source[0], source[1])
    try:
        zone = socket.if_indextoname(source[3])
    except OSError:  # the interface was removed since the datagram arrived
        zone = str(source[3])
    return Endpoint(f"{source[0]}%{zone}", source[1])


def _ip_to_int(family: int, host: str) -> int:
    return int.from_bytes(socket.inet_pton(family, host), "big")
