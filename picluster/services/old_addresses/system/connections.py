"""Ends the TCP connections that a change of this Pi's address has broken, so that their programs connect again.

A program that only listens, such as an MQTT subscriber, would wait for its keep-alive. Raspberry Pi's kernels cannot destroy
sockets by netlink, so both ways here do without that.
"""

from __future__ import annotations

import ctypes
import os
import socket
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from picluster.agent.system.tcp_clients import build_tickle_packet
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.messages import TcpClient
from picluster.core.system.network.namespaces import NetworkNamespace

ESTABLISHED = "01"
MAPPED = bytes(10) + b"\xff\xff"
PIDFD_GETFD = 438
"""The number of this system call is the same on all processors of a Pi (man 2 pidfd_getfd)."""
UNSPECIFIED = bytes(16)


@frozen_dataclass
class Connection:
    host: bytes
    port: int
    peer_host: bytes
    peer_port: int
    inode: str


def _parse_endpoint(text: str) -> tuple[bytes, int]:
    """The kernel prints an address as words of 32 bits in the processor's order (man 5 proc_net)."""
    host, _, port = text.partition(":")
    words = (int(host[start : start + 8], 16).to_bytes(4, sys.byteorder) for start in range(0, len(host), 8))
    return b"".join(words).removeprefix(MAPPED), int(port, 16)


def _list_connections(process: Path) -> Iterator[Connection]:
    """Yield the established IPv4 connections in the network of this process."""
    for table in (table for table in (process / "net/tcp", process / "net/tcp6") if table.exists()):
        for row in (line.split() for line in table.read_text(encoding="ascii").splitlines()[1:]):
            connection = Connection(*_parse_endpoint(row[1]), *_parse_endpoint(row[2]), row[9])
            if row[3] == ESTABLISHED and len(connection.host) == 4:
                yield connection


def _list_processes() -> list[Path]:
    return [process for process in Path("/proc").iterdir() if process.name.isdecimal()]


def probe_container_connections() -> None:
    """Make each container send a packet on each of its connections. That changes nothing for one that is alive.

    The kernel forgets how it has masqueraded a connection when its address goes. The packet then has another source than the
    peer knows, and gets a reset.
    """
    seen = {Path("/proc/self/ns/net").readlink()}
    for process in _list_processes():
        with suppress(FileNotFoundError, ProcessLookupError):  # it has ended
            if (network := (process / "ns/net").readlink()) not in seen:
                _probe_connections(process)
                seen.add(network)


def _probe_connections(process: Path) -> None:
    with NetworkNamespace(os.open(process / "ns/net", os.O_RDONLY)) as network, network.enter():
        sender = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
    with sender:
        for one in _list_connections(process):
            with suppress(OSError):  # the container's own firewall may refuse it
                packet = build_tickle_packet(one.peer_host, TcpClient(one.host, one.port, one.peer_port))
                sender.sendto(packet, (socket.inet_ntoa(one.host), 0))


def abort_connections_at(address: str) -> None:
    """Abort this Pi's own connections from an address that it has given up, as by a reset (AF_UNSPEC in man 2 connect)."""
    connections = _list_connections(Path("/proc/self"))
    sockets = {f"socket:[{one.inode}]" for one in connections if one.host == socket.inet_aton(address)}
    for process in _list_processes() if sockets else ():
        for descriptor in _find_descriptors(process, sockets):
            _abort_socket(int(process.name), descriptor, sockets)


def _find_descriptors(process: Path, sockets: set[str]) -> Iterator[int]:
    with suppress(FileNotFoundError, ProcessLookupError):
        for file in list((process / "fd").iterdir()):
            with suppress(FileNotFoundError):
                if str(file.readlink()) in sockets:
                    yield int(file.name)


def _abort_socket(pid: int, descriptor: int, sockets: set[str]) -> None:
    libc = ctypes.CDLL(None)
    with suppress(ProcessLookupError), os.fdopen(os.pidfd_open(pid), "rb") as process:
        if (copy := libc.syscall(PIDFD_GETFD, process.fileno(), descriptor, 0)) >= 0:
            if str(Path(f"/proc/self/fd/{copy}").readlink()) in sockets:  # the number may have been used again
                libc.connect(copy, UNSPECIFIED, len(UNSPECIFIED))
            os.close(copy)
