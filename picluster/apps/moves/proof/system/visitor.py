"""Asks a port or a route once, as a client without a login."""

from __future__ import annotations

import http.client
import socket
import ssl
from dataclasses import replace

from picluster.apps.moves.proof.observation import Endpoint, Entrance, Unknown
from picluster.services.health.answers import ANY_PATH, SILENCE, Answer
from picluster.services.system.page_requests import visit_page

CONNECT_S = 3.0
GREETING_S = 0.5
PAGE_S = 20.0
DNS_QUERY = b"pc\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x09localhost\x00\x00\x01\x00\x01"
"""This asks for the address of localhost (RFC 1035, section 4.1)."""
DNS_REFUSED = 5


def probe_first_time(entrance: Entrance, endpoint: Endpoint) -> Answer | Unknown:
    """Return what a port or route answers, as the baseline for later comparisons.

    Unlike `probe_entrance`, this finds out whether a port speaks HTTP, and whether its redirects vary.
    """
    if entrance.is_dns:
        return probe_entrance(entrance, endpoint)
    if not entrance.name:
        try:
            greeting = _await_greeting(endpoint, CONNECT_S)
        except OSError as error:
            return _classify_network_error(error, endpoint)
        if greeting is not None or not entrance.scheme:
            return Answer(is_given=greeting != b"")
    answer = probe_entrance(entrance, endpoint)
    if not entrance.name and (isinstance(answer, Unknown) or not answer.status):
        return Answer(is_given=True)
    if isinstance(answer, Answer) and answer.path:
        second_answer = probe_entrance(entrance, endpoint)
        if isinstance(second_answer, Answer) and second_answer.status == answer.status and second_answer.path != answer.path:
            return replace(answer, path=ANY_PATH)
    return answer


def probe_entrance(entrance: Entrance, place: Endpoint, connect_s: float = CONNECT_S) -> Answer | Unknown:
    """Return what a port or route answers at `place` to a DNS query, an HTTP request or a bare connection.

    No other machine is contacted, wherever a redirect leads. `connect_s` is the timeout for connecting. Network errors
    become the result, and are not raised.
    """
    try:
        if entrance.is_dns:
            return _ask_name_server(place, connect_s)
        if entrance.scheme:
            return _follow_redirects(entrance, place, connect_s)
        return Answer(is_given=_await_greeting(place, connect_s) != b"")
    except OSError as error:
        return _classify_network_error(error, place)
    except (http.client.HTTPException, ValueError):
        return Answer(is_given=True)


def _classify_network_error(error: OSError, endpoint: Endpoint) -> Answer | Unknown:
    """Return `SILENCE` for a refused or broken connection or a TLS error, and `Unknown` for others, such as a timeout."""
    if isinstance(error, ConnectionError | ssl.SSLError):
        return SILENCE
    return Unknown(f"this machine gets no response from {endpoint.host}")


def _ask_name_server(endpoint: Endpoint, timeout_s: float) -> Answer:
    """Send a DNS query over UDP, and return an answer that says whether the server replied without refusing it."""
    with socket.socket(socket.AF_INET6 if ":" in endpoint.host else socket.AF_INET, socket.SOCK_DGRAM) as connection:
        connection.settimeout(timeout_s)
        connection.connect((endpoint.host, endpoint.port))
        connection.send(DNS_QUERY)
        reply = connection.recv(512)
    return Answer(is_given=len(reply) > 3 and reply[3] & 0xF != DNS_REFUSED)


def _await_greeting(endpoint: Endpoint, connect_s: float) -> bytes | None:
    """Connect by TCP, and return the first byte that the server sends, or None if it waits for its client.

    The bytes are empty if the connection is closed, as docker-proxy does when no program listens. `connect_s` is the timeout
    for connecting only. Raises OSError if the connection fails.
    """
    with socket.create_connection((endpoint.host, endpoint.port), connect_s) as connection:
        connection.settimeout(GREETING_S)
        try:
            return connection.recv(1)
        except TimeoutError:
            return None


def _follow_redirects(entrance: Entrance, endpoint: Endpoint, connect_s: float) -> Answer:
    """A route may redirect to the proxy's other port."""
    address = f"[{endpoint.host}]" if ":" in endpoint.host else endpoint.host
    authority = entrance.name or f"{address}:{endpoint.port}".removesuffix(":80")
    page = f"{entrance.scheme}://{authority}{entrance.path}"
    return visit_page(
        page, endpoint.host, endpoint.port, connect_s=connect_s, page_s=PAGE_S, may_change_port=bool(entrance.name)
    )
