"""A small HTTP server that slow, silent or greedy clients cannot block: they lose their connection, and use no thread.

It answers GET and HEAD, one request per connection. That suits a floating address: the next request is a new connection to
the present holder, while an old connection would first have to time out.

It listens on every address of this machine, since floating ones come and go, and closes connections to addresses that it
does not serve. Requests that do not come from the home are refused (`home_clients`).

It does without asyncio, which would be the largest library in the companion.
"""

from __future__ import annotations

import errno
import re
import selectors
import socket
import struct
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from ipaddress import IPv6Address, ip_address
from queue import SimpleQueue
from threading import Thread
from urllib.parse import urlsplit
from wsgiref.handlers import format_date_time

from picluster.core.model.http_page import Page
from picluster.core.system.network.home_clients import HomeClients
from picluster.errors import KernelError

LARGEST_REQUEST = 8_192
"""Bytes up to the empty line; browsers send about 500."""
LONGEST_S = 8.0
"""Seconds from the first byte of a request to the last byte of its answer."""
MOST_CONNECTIONS = 64
"""The most connections at a time. If there is one more, the oldest one that is not being answered is closed."""
MOST_CONNECTIONS_PER_CLIENT = 16
"""The most connections of one client, so that one with many only displaces its own. Browsers open up to six."""
CLIENT_PREFIX_BITS = 64
"""The bits of an IPv6 address that all addresses of one client have in common."""
OUT_OF_RESOURCES = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
PAUSE_S = 0.1
HOST_HEADER = re.compile(rb"\nhost:([^\r\n]*)", re.IGNORECASE)
AT_HOME = HomeClients()
FOREIGN_CLIENT = "This page answers only the home's network. To admit another, add it to http.clients in the inventory.\n"
FOREIGN_NAME = "This page does not answer under this name. Use an address, or add it to http.names in the inventory.\n"

Listener = socket.socket
Answer = Callable[[str], Page]
"""Returns the page for a path, such as `/metrics`."""
AnswerByName = Callable[[str, str], Page | None]
"""Gets a request's host in lower case, and its path with the query. Returns None to leave it to `Answer`."""


def listen(port: int, host: str = "") -> Listener:
    """Open a listening TCP socket on the address `host`, or on all. Port 0 selects a free one. Raises KernelError if that
    fails."""
    is_dual_stack = not host and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if is_dual_stack or ":" in host else socket.AF_INET
    try:
        return socket.create_server((host, port), family=family, dualstack_ipv6=is_dual_stack)
    except OSError as error:
        fix = "another program is using it; set another port" if error.errno == errno.EADDRINUSE else "set another port"
        raise KernelError(f"cannot listen on TCP port {port} ({error.strerror}): {fix}") from error


@dataclass(eq=False, slots=True)
class _Connection:
    client: str
    address: str
    channel: socket.socket
    end_s: float
    """When it is closed in any case, by `time.monotonic`."""
    head: bytes | None = b""
    """What has arrived of the request; None once that is complete."""
    answering: bool = False
    """Whether its request is being answered."""
    unsent: bytes | memoryview = b""


class PageServer:
    """An HTTP server. `run` serves in the calling thread until another one calls `close`. Then the listener is closed."""

    def __init__(
        self,
        listener: Listener,
        answer: Answer,
        serves: Callable[[str], bool] = lambda _: True,
        longest_s: float = LONGEST_S,
        clients: HomeClients = AT_HOME,
        by_name: AnswerByName = lambda _host, _target: None,
    ) -> None:
        """`serves` decides at which local addresses it answers; `longest_s` limits a connection's time."""
        self._listener = listener
        self._answer = answer
        self._by_name = by_name
        self._serves = serves
        self._clients = clients
        self._longest_s = longest_s
        self._connections: list[_Connection] = []
        """The open connections, the oldest first."""
        self._selector = selectors.DefaultSelector()
        self._wake_reader, self._wake_writer = socket.socketpair()
        self._ended = False
        self._work_queue: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        """One thread makes all answers: simultaneous requests are answered one after the other. None ends it."""
        self._answers: SimpleQueue[tuple[_Connection, bytes]] = SimpleQueue()

    def run(self) -> None:
        """Serve requests until `close` is called, and then close all connections and the listener."""
        worker = Thread(target=self._run_worker, name="pages", daemon=True)
        worker.start()
        with self._listener, self._selector, self._wake_reader, self._wake_writer:
            for channel in (self._listener, self._wake_reader, self._wake_writer):
                channel.setblocking(False)
            self._selector.register(self._listener, selectors.EVENT_READ)
            self._selector.register(self._wake_reader, selectors.EVENT_READ)
            try:
                while not self._ended:
                    self._handle_events()
            finally:
                while self._connections:
                    self._drop_connection(self._connections[0])
                self._work_queue.put(None)
                worker.join()

    def run_between_answers(self, work: Callable[[], None]) -> None:
        """Queue the work for the thread that makes the answers, so that it never runs during a request."""
        self._work_queue.put(work)

    def close(self) -> None:
        """Ask `run` to return. Any thread may call this, also repeatedly."""
        self._ended = True
        self._wake_up()

    def _wake_up(self) -> None:
        with suppress(OSError):  # a byte waits already, or the server has ended
            self._wake_writer.send(b".")

    def _handle_events(self) -> None:
        """Wait for sockets once, serve those that are ready, and close the connections whose time is up."""
        wait_s = max(0.0, self._connections[0].end_s - time.monotonic()) if self._connections else None
        for key, _ in self._selector.select(wait_s):
            if key.fileobj is self._listener:
                self._accept()
            elif key.fileobj is self._wake_reader:
                self._take_answers()
            elif key.data in self._connections:
                self._transfer_data(key.data)
        while self._connections and self._connections[0].end_s <= time.monotonic():
            self._drop_connection(self._connections[0])

    def _accept(self) -> None:
        """Accept a connection. Reset it at once if its local address is not served, or there is no room for it."""
        try:
            channel, peer = self._listener.accept()
        except OSError as error:
            if error.errno in OUT_OF_RESOURCES:
                time.sleep(PAUSE_S)  # the listener stays readable
            return
        connection = _Connection(_identify_client(peer[0]), peer[0], channel, time.monotonic() + self._longest_s)
        with suppress(OSError):
            channel.setblocking(False)
            if self._serves(channel.getsockname()[0]) and self._make_room(connection.client):
                self._selector.register(channel, selectors.EVENT_READ, connection)
                self._connections.append(connection)
                return
        _reset_connection(channel)

    def _make_room(self, client: str) -> bool:
        """Tell whether one more connection of this client can be served. At a limit, close the oldest idle connection for
        it."""
        client_connections = [connection for connection in self._connections if connection.client == client]
        competitors = client_connections if len(client_connections) >= MOST_CONNECTIONS_PER_CLIENT else self._connections
        if len(competitors) < MOST_CONNECTIONS and competitors is not client_connections:
            return True
        idle = next((connection for connection in competitors if not connection.answering), None)
        if idle is not None:
            self._drop_connection(idle)
        return idle is not None

    def _drop_connection(self, connection: _Connection) -> None:
        self._connections.remove(connection)
        if not connection.answering:
            self._selector.unregister(connection.channel)
        _reset_connection(connection.channel)

    def _transfer_data(self, connection: _Connection) -> None:
        """Send more of the connection's answer, or else read more of its request. Drop it after an error or at its end."""
        try:
            if connection.unsent:
                self._send_answer(connection)
            else:
                self._read_request(connection)
        except BlockingIOError:
            pass
        except (OSError, EOFError):
            self._drop_connection(connection)

    def _read_request(self, connection: _Connection) -> None:
        """Read more of a request, and queue it for an answer once its header is complete or too long. Raises EOFError if the
        client has closed.

        Anything after the header is discarded.
        """
        received = connection.channel.recv(LARGEST_REQUEST)
        if not received:
            raise EOFError
        if connection.head is None:
            return
        connection.head += received
        head, end, _ = connection.head.partition(b"\r\n\r\n")
        if end or len(head) > LARGEST_REQUEST:
            connection.head = None
            connection.answering = True
            self._selector.unregister(connection.channel)
            self._work_queue.put(partial(self._make_answer, connection, head))

    def _send_answer(self, connection: _Connection) -> None:
        """Send as much of the answer as the socket takes. After the last byte, shut down sending and wait for the client to
        close."""
        connection.unsent = connection.unsent[connection.channel.send(connection.unsent) :]
        if not connection.unsent:
            # Wait until the client has read everything and closes. Closing before that would reset the connection, and the
            # client would lose data that it has not read yet (RFC 9112, section 9.6).
            connection.unsent = b""
            connection.channel.shutdown(socket.SHUT_WR)
            self._selector.modify(connection.channel, selectors.EVENT_READ, connection)

    def _take_answers(self) -> None:
        """Begin to send the answers that the worker thread has finished. Drop a connection whose answer has failed.

        Answers for dropped connections are discarded.
        """
        with suppress(BlockingIOError):
            self._wake_reader.recv(4_096)
        while not self._answers.empty():
            connection, answer = self._answers.get()
            if connection not in self._connections:
                continue
            if answer:
                connection.unsent = memoryview(answer)
                connection.answering = False
                self._selector.register(connection.channel, selectors.EVENT_WRITE, connection)
                self._transfer_data(connection)
            else:
                self._drop_connection(connection)

    # ── the thread that makes the answers ───────────────────────────────────────────────────────────────────────────

    def _run_worker(self) -> None:
        """Run the queued functions one by one until the server ends, and print their exceptions."""
        while (work := self._work_queue.get()) is not None:
            try:
                work()
            except Exception:  # a bug in one page must not end the others
                traceback.print_exc()

    def _make_answer(self, connection: _Connection, head: bytes) -> None:
        """Build the response to a request, and hand it to the server loop. After an exception the response is empty.

        A closed connection gets an empty response too.
        """
        answer = b""
        try:
            if connection.channel.fileno() >= 0:
                method, target = _parse_request_line(head)
                page = self._refuse_stranger(connection.address, head) or self._choose_page(method, target, head)
                answer = _encode_response(page, with_text=method != "HEAD")
        finally:
            self._answers.put((connection, answer))
            self._wake_up()

    def _refuse_stranger(self, address: str, head: bytes) -> Page | None:
        """A request without a host passes: the checks of load balancers name none, and browsers always do."""
        if not self._clients.admits(address):
            return Page(FOREIGN_CLIENT, status=HTTPStatus.FORBIDDEN)
        return None if all(map(self._clients.knows, _list_hosts(head))) else Page(FOREIGN_NAME, status=HTTPStatus.FORBIDDEN)

    def _choose_page(self, method: str, target: str, head: bytes) -> Page:
        """Return the page for `target`, or an error page if the request is too long, malformed, or neither GET nor HEAD.

        `method` is empty for a malformed request, and `head` is its header.
        """
        if len(head) > LARGEST_REQUEST:
            return _make_error_page(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE)
        if not method:
            return _make_error_page(HTTPStatus.BAD_REQUEST)
        if method not in ("GET", "HEAD"):
            return _make_error_page(HTTPStatus.METHOD_NOT_ALLOWED)
        return self._by_name(next(iter(_list_hosts(head)), "").lower(), target) or self._answer(target.partition("?")[0])


@contextmanager
def serve_in_background(
    listener: Listener,
    answer: Answer,
    serves: Callable[[str], bool] = lambda _: True,
    longest_s: float = LONGEST_S,
    clients: HomeClients = AT_HOME,
    by_name: AnswerByName = lambda _host, _target: None,
) -> Iterator[PageServer]:
    """Serve HTTP in a separate thread within the block, and close the listener afterwards.

    `answer` gives the page for a path. `serves` tells whether a connection to a local address is accepted. A connection is
    closed after `longest_s`.
    """
    server = PageServer(listener, answer, serves, longest_s, clients, by_name)
    thread = Thread(target=server.run, name="pages", daemon=True)
    thread.start()
    try:
        yield server
    finally:
        server.close()
        thread.join()


def _identify_client(host: str) -> str:
    """Return the key under which a client's connections are counted: its IPv4 address, or its IPv6 /64 network, since one
    machine has many IPv6 addresses."""
    address = ip_address(host.partition("%")[0])
    if isinstance(address, IPv6Address) and address.ipv4_mapped is None:
        return str(int(address) >> (address.max_prefixlen - CLIENT_PREFIX_BITS))
    return str(address)


def _reset_connection(channel: socket.socket) -> None:
    """Reset the connection, so that the kernel keeps no data for a client that does not read."""
    with suppress(OSError):  # the client has reset it
        channel.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    channel.close()


def _list_hosts(head: bytes) -> list[str]:
    return [host.decode("latin-1").strip() for host in HOST_HEADER.findall(head)]


def _parse_request_line(head: bytes) -> tuple[str, str]:
    """Return the method of a request, and its path with the query. Both are empty if it is no HTTP/1 request (RFC 9112,
    section 3)."""
    fields = head.partition(b"\r\n")[0].decode("latin-1").split(" ")
    if len(fields) != 3 or not fields[2].startswith("HTTP/1."):
        return "", ""
    try:
        url = urlsplit(fields[1])
    except ValueError:
        return "", ""
    return fields[0], (url.path or "/") + (f"?{url.query}" if url.query else "")


def _make_error_page(status: HTTPStatus) -> Page:
    return Page(f"{status.phrase}\n", status=status)


def _encode_response(page: Page, *, with_text: bool) -> bytes:
    """Encode a page as an HTTP response: status line, headers and, if `with_text`, the body."""
    text = page.text.encode()
    lines = [
        f"HTTP/1.1 {page.status} {HTTPStatus(page.status).phrase}",
        f"Date: {format_date_time(time.time())}",
        f"Content-Type: {page.kind}",
        f"Content-Length: {len(text)}",
        "Cache-Control: no-store",
        "X-Content-Type-Options: nosniff",
        "Connection: close",
    ]
    lines += [f"Location: {page.location}"] if page.location else []
    lines += ["Allow: GET, HEAD"] if page.status == HTTPStatus.METHOD_NOT_ALLOWED else []
    return "\r\n".join([*lines, "", ""]).encode("latin-1") + (text if with_text else b"")
