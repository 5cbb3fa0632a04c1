"""A small HTTP server that slow, silent or greedy clients cannot block: they lose their connection, and use no thread.

It answers GET and HEAD, one request per connection. That suits a floating address: the next request is a new connection to
the present holder, while an old connection would first have to time out.

It listens on every address of this machine, since floating ones come and go, and closes connections to addresses that it
does not serve.
"""

from __future__ import annotations

import asyncio
import errno
import socket
import struct
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from email.utils import formatdate
from http import HTTPStatus
from ipaddress import IPv6Address, ip_address
from threading import Thread
from urllib.parse import urlsplit

from picluster.core.model.http_page import Page
from picluster.errors import KernelError

__all__ = ["Listener", "PageServer", "listen", "serving"]

LARGEST_REQUEST = 8_192
"""Bytes up to the empty line; browsers send about 500."""
LONGEST_S = 8.0
"""Seconds from the first byte of a request to the last byte of its answer."""
MOST_CONNECTIONS = 64
"""The most connections at a time. If there is one more, the oldest one that is not being answered is closed."""
MOST_OF_ONE = 16
"""The same for each client, so that one with many connections only displaces its own. Browsers open up to six."""
ONE_HOUSEHOLD = 64
"""The bits of an IPv6 address that all addresses of one client have in common."""

Listener = socket.socket
Answer = Callable[[str], Page]
"""Returns the page for a path, such as `/metrics`."""


def listen(port: int, host: str = "") -> Listener:
    """A socket for a server, on this own address or on all. Port 0 selects a free one. Raises KernelError if that fails."""
    everywhere = not host and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if everywhere or ":" in host else socket.AF_INET
    try:
        return socket.create_server((host, port), family=family, dualstack_ipv6=everywhere)
    except OSError as error:
        mend = "another program uses it; set another port" if error.errno == errno.EADDRINUSE else "set another port"
        raise KernelError(f"cannot listen on TCP port {port} ({error.strerror}): {mend}") from error


@dataclass(eq=False, slots=True)
class _Connection:
    client: str
    transport: asyncio.WriteTransport
    answering: bool = False
    """Whether its request is being answered."""


class PageServer:
    """`run` serves in the calling thread until another one calls `close`. Then the listener is closed."""

    def __init__(
        self,
        listener: Listener,
        answer: Answer,
        serves: Callable[[str], bool] = lambda _: True,
        longest_s: float = LONGEST_S,
    ) -> None:
        """`serves` decides whether requests to an own address are answered; `longest_s` limits the time of a connection."""
        self._listener = listener
        self._answer = answer
        self._serves = serves
        self._longest_s = longest_s
        self._connections: list[_Connection] = []
        """The oldest first."""
        self._loop = asyncio.new_event_loop()
        self._end = asyncio.Event()
        # One thread for all answers: simultaneous requests are answered one after the other.
        self._thinker = ThreadPoolExecutor(max_workers=1, thread_name_prefix="pages")

    def run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner, self._thinker:
            runner.run(self._serve())

    def between(self, work: Callable[[], None]) -> None:
        """Run this between two answers, in the thread that makes them."""
        self._thinker.submit(work)

    def close(self) -> None:
        """Can be repeated."""
        with suppress(RuntimeError):  # it has ended already
            self._loop.call_soon_threadsafe(self._end.set)

    async def _serve(self) -> None:
        server = await asyncio.start_server(self._meet, sock=self._listener, limit=LARGEST_REQUEST)
        async with server:
            await self._end.wait()

    async def _meet(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = _Connection(_client(writer.get_extra_info("peername")[0]), writer.transport)
        try:
            if self._serves(writer.get_extra_info("sockname")[0]) and self._has_room(connection.client):
                self._connections.append(connection)
                async with asyncio.timeout(self._longest_s):
                    await self._talk(reader, writer, connection)
        except (OSError, TimeoutError, EOFError):
            pass  # the client gets no answer
        except asyncio.CancelledError:
            pass  # at the end asyncio would print a traceback for each open connection (CPython 3.11)
        finally:
            self._leave(connection)

    def _has_room(self, client: str) -> bool:
        """Whether one more connection can be served; closes an idle one if necessary."""
        own = [one for one in self._connections if one.client == client]
        crowd = own if len(own) >= MOST_OF_ONE else self._connections
        if len(crowd) < MOST_CONNECTIONS and crowd is not own:
            return True
        idle = next((one for one in crowd if not one.answering), None)
        if idle is not None:
            self._leave(idle)
        return idle is not None

    def _leave(self, connection: _Connection) -> None:
        """Close the connection. Can be repeated."""
        if connection in self._connections:
            self._connections.remove(connection)
        _hang_up(connection.transport)

    async def _talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, connection: _Connection) -> None:
        try:
            head = await reader.readuntil(b"\r\n\r\n")
        except asyncio.LimitOverrunError:
            page, method = _refusal(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE), ""
        else:
            method, target = _request(head)
            connection.answering = True
            page = await self._page(method, target)
        writer.write(_sealed(page, with_text=method != "HEAD"))
        writer.write_eof()
        connection.answering = False
        # Wait until the client has read everything and closes. Closing before that would reset the connection, and the
        # client would lose data that it has not read yet (RFC 9112, section 9.6).
        while await reader.read(LARGEST_REQUEST):
            pass

    async def _page(self, method: str, target: str) -> Page:
        if not method:
            return _refusal(HTTPStatus.BAD_REQUEST)
        if method not in ("GET", "HEAD"):
            return _refusal(HTTPStatus.METHOD_NOT_ALLOWED)
        return await self._loop.run_in_executor(self._thinker, self._answer, target)


@contextmanager
def serving(
    listener: Listener, answer: Answer, serves: Callable[[str], bool] = lambda _: True, longest_s: float = LONGEST_S
) -> Iterator[PageServer]:
    """Serve in a separate thread within the block."""
    server = PageServer(listener, answer, serves, longest_s)
    thread = Thread(target=server.run, name="pages", daemon=True)
    thread.start()
    try:
        yield server
    finally:
        server.close()
        thread.join()


def _client(host: str) -> str:
    """The client's identity: one machine has many IPv6 addresses."""
    address = ip_address(host.partition("%")[0])
    if isinstance(address, IPv6Address) and address.ipv4_mapped is None:
        return str(int(address) >> (address.max_prefixlen - ONE_HOUSEHOLD))
    return str(address)


def _hang_up(transport: asyncio.WriteTransport) -> None:
    """Reset the connection, so that the kernel keeps no data for a client that does not read."""
    connection = transport.get_extra_info("socket")
    with suppress(OSError):  # it is closed already
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    transport.abort()


def _request(head: bytes) -> tuple[str, str]:
    """Method and path; both empty if it is no HTTP/1 request (RFC 9112, section 3)."""
    words = head.partition(b"\r\n")[0].decode("latin-1").split(" ")
    if len(words) != 3 or not words[2].startswith("HTTP/1."):
        return "", ""
    try:
        return words[0], urlsplit(words[1]).path or "/"
    except ValueError:
        return "", ""


def _refusal(status: HTTPStatus) -> Page:
    return Page(f"{status.phrase}\n", status=status)


def _sealed(page: Page, *, with_text: bool) -> bytes:
    """The whole answer as bytes."""
    text = page.text.encode()
    lines = [
        f"HTTP/1.1 {page.status} {HTTPStatus(page.status).phrase}",
        f"Date: {formatdate(usegmt=True)}",
        f"Content-Type: {page.kind}",
        f"Content-Length: {len(text)}",
        "Cache-Control: no-store",
        "X-Content-Type-Options: nosniff",
        "Connection: close",
    ]
    lines += ["Allow: GET, HEAD"] if page.status == HTTPStatus.METHOD_NOT_ALLOWED else []
    return "\r\n".join([*lines, "", ""]).encode("latin-1") + (text if with_text else b"")
