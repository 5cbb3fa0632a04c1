"""What the clients of a real HAProxy get while it is drained. The drain's clock is virtual, and so is the packet filter."""

import os
import signal
import socket
import subprocess
import tempfile
from contextlib import ExitStack, suppress
from functools import partial
from ipaddress import ip_address
from math import inf
from pathlib import Path

import pytest

from picluster.sites.system import front_door_drain
from picluster.sites.system.front_door_drain import drain, wait_for_requests
from tests.patience import PATIENCE_S, until
from tests.support.tables import cases
from tests.support.virtual_time import VirtualTime

HERE = ip_address("127.0.0.1")
REQUEST = b"GET / HTTP/1.1\r\nHost: wiki\r\n\r\n"
ANSWER = b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\npage"
CONFIGURATION = """\
global
    maxconn 20
    nbthread 1
    stats socket {0}/admin level admin
defaults
    timeout connect 5m
    timeout client 5m
    timeout server 5m
listen pages
    mode http
    bind {0}/http
    server wiki {0}/server
listen stream
    mode tcp
    bind {0}/tcp
    server broker {0}/server
"""


class ReverseProxy:
    def __init__(self, folder, stack):
        self.folder = folder
        self.clock = VirtualTime()
        self.closed_until_s = {}
        self._stack = stack
        self._server = self._open_socket()
        self._server.bind(str(folder / "server"))
        self._server.listen()

    def start(self):
        (self.folder / "cfg").write_text(CONFIGURATION.format(self.folder))
        command = ["haproxy", "-W", "-S", self.folder / "master", "-f", self.folder / "cfg"]
        process = self._stack.enter_context(subprocess.Popen(command, start_new_session=True))
        self._stack.callback(os.killpg, process.pid, signal.SIGKILL)

    def request(self, kind):
        """Return the client's and the server's end of a connection whose request has arrived."""
        client = self._open_socket()
        until(lambda: client.connect_ex(str(self.folder / kind)) == 0, "HAProxy listens")
        client.sendall(REQUEST)
        server = self._stack.enter_context(self._server.accept()[0])
        assert server.recv(1_000).startswith(b"GET")
        return client, server

    def close_for(self, address, time_s):
        self.closed_until_s[address] = self.clock.passed_s + time_s

    def drain(self, address=HERE, state="state"):
        drain(address, self.folder / "master", self.folder / "admin", self.folder / state)

    def _open_socket(self):
        end = self._stack.enter_context(socket.socket(socket.AF_UNIX))
        end.settimeout(PATIENCE_S)
        return end


@pytest.fixture
def reverse_proxy(monkeypatch):
    with tempfile.TemporaryDirectory(dir="/tmp") as folder, ExitStack() as stack:  # the path of a socket has to be short
        reverse_proxy = ReverseProxy(Path(folder), stack)
        waiting = partial(wait_for_requests, pause=reverse_proxy.clock.sleep, now_s=reverse_proxy.clock.monotonic)
        monkeypatch.setattr(front_door_drain, "wait_for_requests", waiting)
        monkeypatch.setattr(front_door_drain, "ignore_new_connections", reverse_proxy.close_for)
        yield reverse_proxy


@pytest.fixture
def running(reverse_proxy, monkeypatch):
    monkeypatch.setattr(front_door_drain, "RELOAD_S", PATIENCE_S)
    reverse_proxy.start()
    return reverse_proxy


def read_to_end(client):
    received = b""
    with suppress(ConnectionResetError):
        while chunk := client.recv(1_000):
            received += chunk
    return received


@pytest.mark.needs("haproxy")
@cases("answers_s, ends_s, body", {"a slow request": (1.5, 2.3, b"page"), "an endless request": (inf, 3, b"")})
def test_a_request_is_waited_for_and_a_stream_is_not(running, answers_s, ends_s, body):
    client, server = running.request("http")
    stream, _ = running.request("tcp")
    received = []

    def answer_in_time():
        assert running.closed_until_s[HERE] > running.clock.passed_s
        if running.clock.passed_s >= answers_s and not received:
            server.sendall(ANSWER)
            received.append(read_to_end(client))

    running.clock.meanwhile = answer_in_time
    running.drain()
    assert running.clock.passed_s == pytest.approx(ends_s, abs=0.2)
    assert b"".join([*received, read_to_end(client)]).partition(b"\r\n\r\n")[2] == body
    assert read_to_end(stream) == b""
    assert running.closed_until_s == {HERE: running.clock.passed_s + 4}, "the address has time to move"
    assert "wiki" in (running.folder / "state").read_text()
    client, server = running.request("http")
    server.sendall(ANSWER)
    assert client.recv(1_000).startswith(b"HTTP/1.1 200")


@pytest.mark.needs("haproxy")
def test_a_drain_that_fails_or_is_for_another_pi_cuts_no_connection(running):
    client, server = running.request("tcp")
    running.drain(ip_address("192.0.2.50"))
    assert running.closed_until_s == {}
    with pytest.raises(FileNotFoundError):
        running.drain(state="gone/state")
    assert running.closed_until_s == {HERE: 4}
    server.sendall(b"!")
    assert client.recv(1) == b"!"


def test_without_haproxy_nobody_is_kept_out(reverse_proxy, monkeypatch):
    monkeypatch.setattr(front_door_drain, "time", reverse_proxy.clock)
    reverse_proxy.drain()
    assert (reverse_proxy.closed_until_s, reverse_proxy.clock.passed_s) == ({}, pytest.approx(2, abs=0.1))


@cases("reloads_s, ends_s, is_stopped", {"a slow reload": (1, 4, True), "a reload that fails": (inf, 2, False)})
def test_a_worker_is_stopped_only_after_another_has_replaced_it(reverse_proxy, monkeypatch, reloads_s, ends_s, is_stopped):
    """A real master cannot be made slow. This one is silent at first, and never tells whether its worker is idle."""

    def answer(_socket, command):
        if 0 < reverse_proxy.clock.passed_s < 0.5:
            return ""
        heading = "old workers" if reverse_proxy.clock.passed_s >= reloads_s else "workers"
        return f"# {heading}\n{worker.pid} worker\n\n" if command == "show proc" else "Unknown command\n"

    def check_closed():
        assert reverse_proxy.closed_until_s[HERE] > reverse_proxy.clock.passed_s + 4

    monkeypatch.setattr(front_door_drain, "time", reverse_proxy.clock)
    monkeypatch.setattr(front_door_drain, "_send_command", answer)
    reverse_proxy.clock.meanwhile = check_closed
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as worker:
        reverse_proxy.drain()
    assert (worker.returncode, reverse_proxy.clock.passed_s) == (
        -signal.SIGTERM * is_stopped,
        pytest.approx(ends_s, abs=0.2),
    )
