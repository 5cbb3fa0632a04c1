"""Answers the questions of HAProxy: which service here wants requests (TCP, a line each), and where a node is (UDP)."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from typing import Any

from picluster.core.model.services import DRAINING_DIR
from picluster.errors import KernelError

LONGEST_LINE = 256
CONNECTION_TIMEOUT_S = 2.0
"""How long a connection may take."""
MOST_CONNECTIONS = 64


def is_leaving(service: str) -> bool:
    """Return whether a marker file says that this service is about to stop on this node."""
    return service.isprintable() and "/" not in service and Path(DRAINING_DIR, service).is_file()


def open_dns_socket(port: int) -> socket.socket:
    """Bind a UDP socket on the loopback address for HAProxy's DNS queries. Raises KernelError if the port is in use."""
    dns_socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    try:
        dns_socket.bind(("127.0.0.1", port))
    except OSError as error:
        dns_socket.close()
        raise KernelError(f"cannot listen on UDP port {port} ({error.strerror}): another program uses it") from error
    return dns_socket


def serve(
    listener: socket.socket,
    answer_check: Callable[[str], str],
    dns_socket: socket.socket | None,
    answer_query: Callable[[bytes], bytes],
    wait_for_end: Callable[[], object],
    serves: Callable[[str], bool] = lambda _: True,
) -> None:
    """Answer HAProxy's agent checks and DNS queries until `wait_for_end` returns, and then close the sockets.

    `answer_check` gets a line and returns one. `serves` decides whether connections to a local address are answered.
    `answer_query` turns a DNS query into its response, or into empty bytes to send none. Without `dns_socket`, no DNS is
    served.
    """
    asyncio.run(_serve(listener, answer_check, dns_socket, answer_query, wait_for_end, serves))


async def _serve(
    listener: socket.socket,
    answer_check: Callable[[str], str],
    dns_socket: socket.socket | None,
    answer_query: Callable[[bytes], bytes],
    wait_for_end: Callable[[], object],
    serves: Callable[[str], bool],
) -> None:
    """Run the asyncio servers for HAProxy's agent checks (TCP) and DNS queries (UDP) until `wait_for_end` returns.

    A check is answered only if `serves` accepts the local address at which it has arrived. `answer_check` gets a service's
    name, and returns the line with its state. `answer_query` turns a DNS query into its response; it is not used without
    `dns_socket`.
    """
    connection_slots = asyncio.Semaphore(MOST_CONNECTIONS)
    loop = asyncio.get_running_loop()
    ended = asyncio.Event()

    async def handle_connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Read the name of a service, reply with its state, and close the connection; ignore errors."""
        with suppress(OSError, TimeoutError, ValueError, EOFError):
            async with asyncio.timeout(CONNECTION_TIMEOUT_S), connection_slots:
                if serves(writer.get_extra_info("sockname")[0]):
                    line = await reader.readline()
                    writer.write(f"{answer_check(line.decode('ascii').strip())}\n".encode())
                    await writer.drain()
        writer.close()

    server = await asyncio.start_server(handle_connection, sock=listener, limit=LONGEST_LINE)
    async with server, AsyncExitStack() as cleanup:
        if dns_socket is not None:
            transport, _ = await loop.create_datagram_endpoint(lambda: _DnsProtocol(answer_query), sock=dns_socket)
            cleanup.callback(transport.close)
        threading.Thread(target=lambda: (wait_for_end(), loop.call_soon_threadsafe(ended.set)), daemon=True).start()
        await ended.wait()
        # asyncio prints a traceback for a connection that it has accepted, but not yet set up, when the server closes.
        loop.remove_reader(listener)
        await asyncio.sleep(0)
    await asyncio.sleep(0)  # the transport closes its socket in the loop's next turn


class _DnsProtocol(asyncio.DatagramProtocol):
    def __init__(self, answer: Callable[[bytes], bytes]) -> None:
        self._answer = answer

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport: Any = transport

    def datagram_received(self, data: bytes, sender: tuple[str, int]) -> None:
        """Send the response to a DNS query, unless the query is invalid."""
        if response := self._answer(data):
            self._transport.sendto(response, sender)
