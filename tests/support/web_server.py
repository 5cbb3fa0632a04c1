"""A web server on loopback that does what real ones do on a bad day."""

from __future__ import annotations

import hashlib
import socket
import ssl
import struct
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

CERTIFICATE = [
    "openssl",
    "req",
    "-x509",
    "-newkey",
    "ec",
    "-pkeyopt",
    "ec_paramgen_curve:prime256v1",
    "-nodes",
    "-days",
    "2",
]


@dataclass
class Page:
    """What there is at an address, and how it is served."""

    data: bytes = b""
    etag: bool = True
    weak: bool = False
    """Whether the ETag says that it is about the meaning, and not about each byte."""
    modified: str = ""
    """A value of Last-Modified; none where it is empty."""
    ranges: bool = True
    looks_at_if_range: bool = True
    cuts: list[int] = field(default_factory=list)
    """After so many bytes of an answer the line is cut: one answer each."""
    statuses: list[int] = field(default_factory=list)
    """What is answered in place of it, one answer each; the last one goes on for ever where `always`."""
    always: bool = False
    status_headers: Mapping[str, str] = field(default_factory=dict)
    resets: int = 0
    """So many connections are reset before any answer."""
    redirect: str = ""
    length: bool = True
    """Whether the answer says how long it is; else it comes in chunks."""
    stalls_after: int | None = None
    content_range: str = ""
    """Said in place of what is right."""
    extra: bytes = b""
    """More than was announced, where nothing was."""

    @property
    def tag(self) -> str:
        return f'"{hashlib.sha256(self.data).hexdigest()[:16]}"'


@dataclass
class Server:
    """`asked` has the headers of each request, by its path."""

    base: str
    pages: dict[str, Page]
    asked: list[tuple[str, Mapping[str, str]]]
    wake: threading.Event
    """Set: whoever is made to wait goes on."""

    def ranges(self) -> list[str | None]:
        return [headers.get("Range") for _, headers in self.asked]


@contextmanager
def serving(pages: dict[str, Page], certificate: Path | None = None) -> Iterator[Server]:
    """`certificate` is a file with a key and a certificate: then it is https."""
    asked: list[tuple[str, Mapping[str, str]]] = []
    wake = threading.Event()

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            asked.append((self.path, dict(self.headers)))
            with suppress(ConnectionError, BrokenPipeError):
                answer(self, pages, wake)

        def log_message(self, *_: object) -> None:
            """Nobody reads it."""

    class Quiet(ThreadingHTTPServer):
        daemon_threads = True

        def handle_error(self, *_: object) -> None:
            """Clients that hang up are what is tried here."""

    with Quiet(("127.0.0.1", 0), Handler) as server:
        scheme = "http"
        if certificate is not None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            server.socket = context.wrap_socket(server.socket, server_side=True)
            scheme = "https"
        thread = threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True)
        thread.start()
        try:
            yield Server(f"{scheme}://127.0.0.1:{server.server_address[1]}", pages, asked, wake)
        finally:
            wake.set()
            server.shutdown()
            thread.join()


def answer(handler: BaseHTTPRequestHandler, pages: Mapping[str, Page], wake: threading.Event) -> None:
    page = pages.get(handler.path)
    if page is None:
        handler.send_error(404)
        return
    if page.resets:
        page.resets -= 1
        handler.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        handler.close_connection = True
        handler.connection.close()
        return
    if page.statuses:
        status = page.statuses[0] if page.always else page.statuses.pop(0)
        if status != 200:
            handler.send_response_only(status)
            for name, value in {**page.status_headers, "Content-Length": "0"}.items():
                handler.send_header(name, value)
            handler.end_headers()
            return
    if page.redirect:
        handler.send_response(302)
        handler.send_header("Location", page.redirect)
        handler.send_header("Content-Length", "0")
        handler.end_headers()
        return
    send(handler, page, wake)


def send(handler: BaseHTTPRequestHandler, page: Page, wake: threading.Event) -> None:
    begin = beginning(handler, page)
    if begin is not None and begin >= len(page.data):
        handler.send_error(416)
        return
    body = page.data[begin or 0 :]
    handler.send_response(200 if begin is None else 206)
    if begin is not None:
        right = f"bytes {begin}-{len(page.data) - 1}/{len(page.data)}"
        handler.send_header("Content-Range", page.content_range or right)
    if page.etag:
        handler.send_header("ETag", f"{'W/' if page.weak else ''}{page.tag}")
    if page.modified:
        handler.send_header("Last-Modified", page.modified)
    handler.send_header("Connection", "close")
    handler.close_connection = True
    if page.length:
        handler.send_header("Content-Length", str(len(body)))
    handler.end_headers()
    cut = page.cuts.pop(0) if page.cuts else None
    if page.stalls_after is not None:
        handler.wfile.write(body[: page.stalls_after])
        wake.wait(60)
        return
    handler.wfile.write(body[:cut] if cut is not None else body + page.extra)


def beginning(handler: BaseHTTPRequestHandler, page: Page) -> int | None:
    """Where the answer begins; None where it is all of it."""
    asked = handler.headers.get("Range", "")
    if not (page.ranges and asked.startswith("bytes=") and asked.endswith("-")):
        return None
    known = {page.tag} if page.etag else {page.modified}
    if page.looks_at_if_range and handler.headers.get("If-Range") not in known:
        return None
    return int(asked.removeprefix("bytes=").removesuffix("-"))
