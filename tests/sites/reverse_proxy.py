"""A real HAProxy with the configuration that nodes get, before small web servers that stand for the nodes."""

import base64
import fcntl
import http.client
import itertools
import os
import re
import socket
import ssl
import subprocess
import threading
import time
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address
from pathlib import Path

from picluster.core.system.network.http_server import listen
from picluster.inventory import load
from picluster.sites.haproxy import CERTIFICATES, CONFIGURATION, DOWNLOADS_DIRECTORY, NAMES_PORT, OVERVIEW, SOCKET, STATE
from picluster.sites.node_dns import answer_dns_query
from picluster.sites.readiness import READY
from picluster.sites.system.haproxy_responder import open_dns_socket, serve

NODES = {"pi1": "127.0.0.11", "pi2": "127.0.0.12", "pi3": "127.0.0.13"}
FLOATING = "127.0.0.50"
"""The proxy has this address as well. Only tests of the proxy use it."""
AGENT_PORT, WEB_PORT = 7656, 8000
PORTS = itertools.count(20_000, 2)
"""Two for each HAProxy. The kernel gives clients none of these, so nobody else has them in the network of the tests."""
INVENTORY = """
[cluster]
name = "home"
[addresses.web]
address = "192.168.1.50"
[services.photos]
unit = "photos.service"
run = "everywhere"
[sites."photos.home"]
service = "photos"
port = 8000
"""


class Node:
    """What answers on a node: a web server with its name, and what it tells HAProxy."""

    def __init__(self, name):
        self.name, self.word, self.asked, self.answers_in_s = name, READY, threading.Event(), 0.0
        self.over = threading.Event()
        self._serve_pages()
        listener = listen(AGENT_PORT, NODES[name])
        self._agent = threading.Thread(target=serve, args=(listener, self._word_for, None, bytes, self.over.wait))
        self._agent.start()

    def _serve_pages(self):
        node = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            wbufsize = 65_536

            def do_GET(self):
                time.sleep(node.answers_in_s)
                self.send_response(200)
                text = f"{node.name} {self.headers['X-Forwarded-Proto']}".encode()
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text)

            def log_message(self, *_):
                pass

        self.server = ThreadingHTTPServer((NODES[self.name], WEB_PORT), Handler)
        self.server.daemon_threads = True
        self.server.handle_error = lambda *_: None  # a check ends its connection without a request
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    def _word_for(self, service):
        assert service == "photos"
        self.asked.set()
        return self.word

    def stop_pages(self):
        self.server.shutdown()
        self.server.server_close()

    def close(self):
        self.over.set()
        self.stop_pages()
        self._agent.join()


class ReverseProxy:
    """HAProxy on this machine."""

    def __init__(self, directory, more="", moved=None, *, addresses=True):
        """`more` keys of the inventory; `moved`: addresses in the configuration, and where they are here."""
        self.directory, self.more, self.moved, self.addresses = directory, more, moved or {}, addresses
        self.port = next(PORTS)
        (directory / "sites").mkdir()
        (directory / "users").mkdir()
        self.file = directory / "haproxy.cfg"
        self.write()

    def write(self, more=""):
        nodes = "".join(
            f"[nodes.{name}]\n{f'address = {place!r}' if self.addresses else ''}\n".replace("'", '"')
            for name, place in NODES.items()
        )
        inventory = load(INVENTORY + self.more + more + nodes, "home.toml")
        made = dict(inventory.services[-1].made_files)
        own = self.directory
        for path, _ in inventory.services[-1].secrets:
            (own / Path(path).name).write_text(f"this is {Path(path).name}")
        moved = {
            f"{CERTIFICATES}/": f"{own}/sites/",
            DOWNLOADS_DIRECTORY: str(own),
            OVERVIEW: f"{own}/sites.html",
            SOCKET: f"{own}/admin.sock",
            STATE: f"{own}/servers",
            "bind :80\n": f"bind 127.0.0.1:{self.port}\n    bind {FLOATING}:{self.port}\n",
            "bind :443 ": f"bind 127.0.0.1:{self.port + 1} ",
            **self.moved,
        }
        text, self.settings = made[CONFIGURATION], made["/etc/systemd/system/haproxy.service.d/sites.conf"]
        for before, after in moved.items():
            assert before in text
            text = text.replace(before, after)
        self.file.write_text(text)
        (own / "sites.html").write_text(made[OVERVIEW])

    @contextmanager
    def visited(self):
        """Four visitors open the site all the time; the list has what they got."""
        found, over = [], threading.Event()

        def visit():
            while not over.wait(0.01):
                found.append(self.ask("photos.home"))

        visitors = [threading.Thread(target=visit) for _ in range(4)]
        for visitor in visitors:
            visitor.start()
        try:
            yield found
        finally:
            over.set()
            for visitor in visitors:
                visitor.join()

    @contextmanager
    def open(self):
        command = ["haproxy", "-Ws", "-f", self.file, "-f", self.directory / "users"]
        subprocess.run([*command, "-c"], check=True, timeout=60)
        command += ["-S", f"{self.directory}/master.sock"]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as self.process:
            try:
                self.until(lambda: self.ask("photos.home", most_s=5)[0] == 200, "the site answers")
                yield self
            finally:
                self.process.terminate()

    def ask(self, host, path="/", most_s=60, at="127.0.0.1", **headers):
        """Status and text of the answer; (0, …) where there is none."""
        connection = http.client.HTTPConnection(at, self.port, timeout=most_s)
        try:
            connection.request("GET", path, headers={"Host": host, **headers})
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        except OSError as error:
            return 0, str(error)
        finally:
            connection.close()

    def answered_by(self, times=12):
        """The nodes that answer."""
        return {self.ask("photos.home")[1].partition(" ")[0] for _ in range(times)}

    def command(self, order):
        """Say something to its socket."""
        with socket.socket(socket.AF_UNIX) as link:
            link.connect(f"{self.directory}/admin.sock")
            link.sendall(f"{order}\n".encode())
            return b"".join(iter(lambda: link.recv(65_536), b"")).decode()

    def reload(self):
        """As Debian's unit does with our settings."""
        words = re.findall(r"^ExecReload=-?(.*)$", self.settings, re.MULTILINE)
        environment = {
            **os.environ,
            "CONFIG": f"{self.file} -f {self.directory}/users",
            "EXTRAOPTS": "",
            "MAINPID": str(self.process.pid),
        }
        for command in filter(None, words):
            own = command.replace(SOCKET, f"{self.directory}/admin.sock").replace(STATE, f"{self.directory}/servers")
            subprocess.run(["sh", "-c", own], env=environment, check=True, timeout=60)

    def until(self, condition, what, most_s=60.0):
        deadline = time.monotonic() + most_s
        while not condition():
            assert time.monotonic() < deadline, what
            time.sleep(0.05)


@contextmanager
def alone():
    """Some ports are fixed, and tests run side by side in one network: one after the other has them."""
    with Path(__file__).open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


@contextmanager
def nodes():
    with alone():
        yield from _nodes()


def _nodes():
    found = [Node(name) for name in NODES]
    try:
        yield found
    finally:
        for node in found:
            node.close()


@contextmanager
def known_names():
    """The companion of this node, which knows where the others are."""
    over = threading.Event()
    known = {f"{name}.picluster": ip_address(place) for name, place in NODES.items()}
    listener = listen(0, "127.0.0.1")
    arguments = (listener, str, open_dns_socket(NAMES_PORT), lambda query: answer_dns_query(query, known.get), over.wait)
    thread = threading.Thread(target=serve, args=arguments)
    thread.start()
    try:
        yield known
    finally:
        over.set()
        thread.join()


@contextmanager
def named_program(address, port, name):
    """Run a web server that answers every request with its name."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(f"{name}{self.headers['X-Original-URL'] or ''}".encode())

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer((address, port), Handler) as server:
        server.handle_error = lambda *_: None
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def visit(port, host, path="/", *, login="", source="127.0.0.1", headers=(), tls=False, at="127.0.0.1"):
    """Return the text of the page, or else the status. The path is sent as it is."""
    with closing(http.client.HTTPConnection(at, port, timeout=60, source_address=(source, 0))) as connection:
        connection.connect()
        if tls:
            connection.sock = ssl._create_unverified_context().wrap_socket(connection.sock, server_hostname=host)  # noqa: S323
        connection.putrequest("GET", path, skip_host=True)
        for name, value in (("Host", host), *headers):
            connection.putheader(name, value)
        if login:
            connection.putheader("Authorization", f"Basic {base64.b64encode(login.encode()).decode()}")
        connection.endheaders()
        with connection.getresponse() as response:
            return response.read().decode() if response.status == 200 else response.status
