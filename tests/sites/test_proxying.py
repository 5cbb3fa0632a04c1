"""What programs need from a proxy, through a real HAProxy: the visitor's address, HTTPS, and large or slow exchanges."""

import http.client
import json
import re
import socket
import ssl
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import BaseRequestHandler, ThreadingTCPServer

import pytest

from picluster.volumes.system.certificate import make_certificate
from tests.sites.reverse_proxy import ReverseProxy, nodes

pytestmark = [pytest.mark.slow, pytest.mark.needs("root", "haproxy")]

PROGRAM, VISITOR = "127.0.0.60", "127.0.0.77"
SITES = f"""
[sites."plain.home"]
to = "{PROGRAM}:8001"
[sites."told.home"]
to = "{PROGRAM}:8001"
visitor_address = true
[sites."nas.home"]
to = "{PROGRAM}:8002"
https = true
[sites."database.home"]
to = "{PROGRAM}:8003"
listen = 15432
"""
FORGED = dict.fromkeys(
    ("X-Forwarded-For", "X_Forwarded_For", "X-Real-IP", "Forwarded", "X-Forwarded-Host", "X-Forwarded-Proto", "Client-IP"),
    "10.9.9.9",
)
PIECE = bytes(range(256)) * 4_096
UNITS_S = {"m": 60, "h": 3_600, "d": 86_400}


class Program(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.headers["Upgrade"] == "websocket":
            self.send_response(101)
            self.send_header("Connection", "Upgrade")
            self.send_header("Upgrade", "websocket")
            self.send_header("Sec-WebSocket-Accept", "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=")
            self.end_headers()
            self.close_connection = True
            Echo(self.connection, None, None)
            return
        time.sleep(float(self.headers["Takes"] or 0))
        self.answer([[name.lower(), value] for name, value in self.headers.items()])

    def do_PUT(self):
        pieces = int(self.headers["Content-Length"]) // len(PIECE)
        self.answer(sum(self.rfile.read(len(PIECE)) == PIECE for _ in range(pieces)))

    def answer(self, value):
        text = json.dumps(value).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, *_):
        pass


class Echo(BaseRequestHandler):
    def handle(self):
        while piece := self.request.recv(1_024):
            self.request.sendall(piece)


@contextmanager
def serving(server):
    server.daemon_threads, server.handle_error = True, lambda *_: None
    with server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield
        finally:
            server.shutdown()
            thread.join()


@contextmanager
def opened(directory, faster=1):
    """`faster`: how many times sooner HAProxy gives up on a silent server or tunnel."""
    (directory / "nas.pem").write_text(make_certificate("nas"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "nas.pem")
    with nodes():
        secure = ThreadingHTTPServer((PROGRAM, 8002), Program)
        secure.socket = context.wrap_socket(secure.socket, server_side=True, do_handshake_on_connect=False)
        reverse_proxy = ReverseProxy(directory, SITES, {"bind :15432": "bind 127.0.0.1:15432"})

        def shortened(found):
            return f"timeout {found[1]} {max(3_000, int(found[2]) * UNITS_S[found[3]] * 1_000 // faster)}ms"

        reverse_proxy.file.write_text(
            re.sub(r"timeout (client|server|tunnel) (\d+)([mhd])\b", shortened, reverse_proxy.file.read_text())
        )
        with (
            serving(secure),
            serving(ThreadingHTTPServer((PROGRAM, 8001), Program)),
            serving(type("Database", (ThreadingTCPServer,), {"allow_reuse_address": True})((PROGRAM, 8003), Echo)),
            reverse_proxy.open(),
        ):
            yield reverse_proxy


def asked(reverse_proxy, site, method="GET", body=None, **headers):
    with closing(
        http.client.HTTPConnection("127.0.0.1", reverse_proxy.port, timeout=120, source_address=(VISITOR, 0))
    ) as visit:
        visit.request(method, "/", body, {"Host": site, **headers})
        answer = visit.getresponse()
        assert answer.status == 200
        return json.loads(answer.read())


def test_a_program_learns_the_visitor_where_the_site_says_so_and_never_what_the_visitor_claims(tmp_path):
    def added(site):
        return sorted(pair for pair in asked(reverse_proxy, site, **FORGED) if pair[0] not in ("host", "accept-encoding"))

    with opened(tmp_path) as reverse_proxy:
        assert added("plain.home") == added("nas.home") == [["x-forwarded-proto", "http"]]
        assert added("told.home") == [
            ["x-forwarded-for", VISITOR],
            ["x-forwarded-host", "told.home"],
            ["x-forwarded-proto", "http"],
            ["x-real-ip", VISITOR],
        ]


@pytest.mark.timed
@pytest.mark.scenario
def test_slow_answers_idle_websockets_and_idle_database_connections_pass(tmp_path):
    """A second stands for five minutes: the answer takes twenty minutes, and the connections idle for more than an hour."""
    upgrade = (
        b"GET / HTTP/1.1\r\nHost: plain.home\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
        b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    )
    with (
        opened(tmp_path, faster=300) as reverse_proxy,
        socket.create_connection(("127.0.0.1", reverse_proxy.port), 60) as websocket,
        socket.create_connection(("127.0.0.1", 15432), 60) as database,
        ThreadPoolExecutor() as visitors,
    ):
        websocket.sendall(upgrade)
        assert websocket.recv(1_024).startswith(b"HTTP/1.1 101 ")
        slow = visitors.submit(asked, reverse_proxy, "plain.home", Takes="4")
        for idle_s in (0, 12.5):
            time.sleep(idle_s)
            for connection in (websocket, database):
                connection.sendall(b"ping")
                assert connection.recv(4) == b"ping"
        assert slow.result()


@pytest.mark.scenario
def test_an_upload_of_five_gigabytes_arrives_whole(tmp_path):
    pieces = 5_000
    with opened(tmp_path) as reverse_proxy:
        length = {"Content-Length": str(pieces * len(PIECE))}
        assert asked(reverse_proxy, "plain.home", "PUT", (PIECE for _ in range(pieces)), **length) == pieces


def test_the_timeouts_allow_slow_answers_and_idle_connections(tmp_path):
    found = re.findall(r"timeout (server|tunnel) (\d+)([mhd])\b", ReverseProxy(tmp_path, SITES).file.read_text())
    for kind, least_s in (("server", 20 * 60), ("tunnel", 65 * 60)):
        assert min(int(number) * UNITS_S[unit] for name, number, unit in found if name == kind) > least_s
