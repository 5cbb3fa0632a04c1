"""Carries out attempts: HTTP by the standard library, everything else by the program `apprise`.

Errors name the receiver's host at most. Its answer is not quoted, since servers repeat the path, which is a secret.
"""

from __future__ import annotations

import http.client
import os
import socket
import ssl
import threading
import time
from collections.abc import Iterable
from contextlib import closing, suppress
from urllib.parse import urlsplit

from picluster.core.model.events import Severity
from picluster.core.portable.processes import capture
from picluster.core.system.network.name_lookup import resolve_host_names
from picluster.notifications.http_requests import Request, build_receiver_request, prepare_outgoing_message
from picluster.notifications.rules.ledger import Message
from picluster.notifications.rules.sender_choice import Action, Attempt
from picluster.notifications.settings import Kind, Receiver

LOOKUP_S = 3.0
CONNECT_S = 4.0
ANSWER_S = 15.0
APPRISE_S = 90.0
MOST_ADDRESSES = 4
APPRISE_TYPES = {Severity.INFO: "success", Severity.WARNING: "warning", Severity.BAD: "failure"}
ADVICE = {
    401: "Check the token",
    403: "Check the token",
    404: "Check the address",
    429: "The server is rate-limiting requests",
}


def format_message_time(wall_s: float) -> str:
    """Format seconds since 1970 as local month, day and time, such as `Dec 10 14:05`."""
    return time.strftime("%b %d %H:%M", time.localtime(wall_s))


class Sender:
    """Delivers messages and pings to receivers. It is safe to use with one thread per receiver."""

    def __init__(self, cluster: str, addresses: dict[str, tuple[str, ...]], answer_s: float = ANSWER_S) -> None:
        self._cluster = cluster
        self._answer_s = answer_s
        self.addresses = addresses
        """The last known addresses of each host. They are used while no DNS server answers, which may be the fault that
        is to be told."""

    def resolve_hosts(self, receivers: Iterable[Receiver]) -> None:
        """Resolve the receivers' host names by DNS and remember the addresses, keeping the old ones if a lookup fails."""
        hosts = {urlsplit(receiver.url).hostname or "" for receiver in receivers if receiver.kind is not Kind.APPRISE}
        self.addresses = self.addresses | resolve_host_names(hosts, LOOKUP_S)

    def carry_out(self, attempt: Attempt) -> str:
        """Send the attempt's messages, ping or connection test. Return why it failed, or an empty string after a success.
        For Apprise, an attempt without messages succeeds without contacting anything."""
        receiver = attempt.receiver
        message = (
            prepare_outgoing_message(attempt.messages, self._cluster, time.time(), format_message_time)
            if attempt.messages
            else None
        )
        if receiver.kind is Kind.APPRISE:
            return _send_by_apprise(receiver, message) if message else ""
        self.resolve_hosts([receiver])
        request = build_receiver_request(receiver, self._cluster, message)
        if request.host not in self.addresses:
            return f"cannot resolve {request.host}"
        try:
            with _connect_to_first(self.addresses[request.host], request.port) as connection:
                status = http.client.OK if attempt.action is Action.CONNECT else self._send_request(connection, request)
        except ssl.SSLCertVerificationError as error:
            return f"the certificate of {request.host} was rejected ({error.verify_message})"
        except TimeoutError:
            return f"{request.host} did not respond"
        except OSError as error:
            return f"the connection to {request.host} failed ({error.strerror or 'closed without a response'})"
        except http.client.HTTPException:
            return f"{request.host} did not send a valid HTTP response"
        if status // 100 == 2:
            return ""
        advice = "Use the address that it redirects to" if status // 100 == 3 else ADVICE.get(status, "See its log")
        return f"{request.host} returned HTTP status {status}. {advice}"

    def _send_request(self, connection: socket.socket, request: Request) -> int:
        """Send the HTTP request over the open connection, with TLS if needed, and return the status code.

        A socket's timeout begins anew with each byte, so a timer limits the whole exchange.
        """
        connection.settimeout(self._answer_s)
        connection_class = http.client.HTTPSConnection if request.secure else http.client.HTTPConnection
        with connection.dup() as duplicate, closing(connection_class(request.host, request.port)) as client:
            timer = threading.Timer(self._answer_s, _abort_connection, (duplicate,))
            timer.daemon = True
            timer.start()
            try:
                if request.secure:
                    connection = ssl.create_default_context().wrap_socket(connection, server_hostname=request.host)
                client.sock = connection
                client.request("GET" if request.body is None else "POST", request.path, request.body, request.headers)
                with client.getresponse() as response:
                    return response.status
            finally:
                timer.cancel()


def _connect_to_first(addresses: tuple[str, ...], port: int) -> socket.socket:
    """Return a TCP connection to the first address that accepts one. Raises the OSError of the last address. Only the first
    `MOST_ADDRESSES` of `addresses` are tried."""
    *others, last = addresses[:MOST_ADDRESSES]
    for address in others:
        with suppress(OSError):
            return socket.create_connection((address, port), CONNECT_S)
    return socket.create_connection((last, port), CONNECT_S)


def _abort_connection(connection: socket.socket) -> None:
    """Shut the socket down, which ends any blocked read or write, and ignore errors."""
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


def _send_by_apprise(receiver: Receiver, message: Message) -> str:
    """Send the message with the program `apprise`. Return why that failed, or an empty string after a success.

    The URL is passed in the environment, which other users cannot read. Apprise's output may quote it, and is dropped.
    """
    options = [f"--title={message.title}", f"--notification-type={APPRISE_TYPES[message.severity]}", "--input-format=text"]
    try:
        environment = {**os.environ, "APPRISE_URLS": receiver.url, "LC_ALL": "C.UTF-8"}
        process = capture(["apprise", *options], APPRISE_S, text=message.text, environment=environment)
    except TimeoutError:
        return f"apprise did not finish within {APPRISE_S:.0f} s"
    except OSError as error:
        return f"apprise cannot be started ({error.strerror}). Install it: picluster up"
    return f"apprise exited with {process.code}. Check the URL and the internet connection" if process.code else ""
