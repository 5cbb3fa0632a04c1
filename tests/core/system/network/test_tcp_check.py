"""Whether anybody answers: with real sockets of the loopback."""

from __future__ import annotations

import ipaddress
import socket
import subprocess

import pytest

from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.core.system.network.tcp_check import probe_host_by_tcp

HERE = ipaddress.IPv4Address("127.0.0.1")
ELSEWHERE = ipaddress.IPv4Address("224.0.0.1")
"""A group (RFC 1112): in nobody's subnet, and nobody can be connected with it."""


def test_who_accepts_is_there_and_so_is_who_refuses() -> None:
    with socket.create_server((str(HERE), 0)) as server:
        port = server.getsockname()[1]
        assert probe_host_by_tcp(HERE, port, 5.0) is True
    assert probe_host_by_tcp(HERE, port, 5.0) is True, "refused"


def test_silence_from_elsewhere_says_nothing() -> None:
    assert probe_host_by_tcp(ELSEWHERE, 22, 0.05) is None


def test_silence_in_an_own_subnet_says_that_nobody_is_there() -> None:
    with socket.create_server((str(HERE), 0), backlog=0) as full:
        port = full.getsockname()[1]
        # Two connections fill the queue of a server that accepts none (listen(2)); the kernel then drops what comes.
        waiting = [socket.socket() for _ in range(4)]
        for one in waiting:
            one.setblocking(False)
            one.connect_ex((str(HERE), port))
        try:
            assert probe_host_by_tcp(HERE, port, 0.2) is False
        finally:
            for one in waiting:
                one.close()


@pytest.mark.needs("root", "nft", "ip")
def test_a_server_that_closes_during_the_handshake_has_answered() -> None:
    """The status page does so when its node gets a new inventory, just before `up` probes it."""
    reset = "type filter hook input priority 0; tcp dport 7654 tcp flags == ack reject with tcp reset;"
    with NetworkNamespace.create() as network, network.enter():
        subprocess.run(["sh", "-ec", f"ip link set lo up; nft 'table ip t {{ chain c {{ {reset} }}; }}'"], check=True)
        with socket.create_server((str(HERE), 7654)):
            assert probe_host_by_tcp(HERE, 7654, 5.0) is True
