"""Asks a port or a route once, as a client without a login."""

from __future__ import annotations

import http.client
import socket
import ssl
from contextlib import closing
from dataclasses import replace
from urllib.parse import SplitResult, quote, urljoin, urlsplit

from picluster.apps.moves.proof.observation import ANY_PATH, SILENCE, Answer, Endpoint, Entrance, Unknown

CONNECT_S = 3.0
GREETING_S = 0.5
PAGE_S = 20.0
MOST_REDIRECTS = 8
PORTS = {"http": 80, "https": 443}
HEADERS = {"User-Agent": "picluster", "Accept": "text/html,*/*", "Connection": "close"}
DNS_QUERY = b"pc\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x09localhost\x00\x00\x01\x00\x01"
"""This asks for the address of localhost (RFC 1035, section 4.1)."""
DNS_REFUSED = 5
SAFE_URL_CHARACTERS = "%/:=&?~+!$,;'@()*[]"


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
    """Request the entrance's page, and follow redirects on the same host. Return the last status, and where they led.

    After `MOST_REDIRECTS`, the page counts as leading to itself.
    """
    address = f"[{endpoint.host}]" if ":" in endpoint.host else endpoint.host
    authority = entrance.name or f"{address}:{endpoint.port}".removesuffix(":80")
    url = urlsplit(f"{entrance.scheme}://{authority}{entrance.path}")
    for _ in range(MOST_REDIRECTS):
        status, location = _request_page(url, endpoint, connect_s)
        if not location:
            path = url.path.partition(";")[0] or "/"
            return Answer(True, status, "" if path == entrance.path else path)
        target = urlsplit(urljoin(url.geturl(), location))
        if target.hostname != url.hostname or target.scheme not in PORTS:
            return Answer(True, status, leaves_for=target.netloc.rpartition("@")[2] or target.scheme)
        if (target.scheme, target.port) != (url.scheme, url.port):
            port = target.port or PORTS[target.scheme]
            if not entrance.name and port != endpoint.port:
                return Answer(True, status, leaves_for=f"its port {port}")
            endpoint = Endpoint(endpoint.host, port)
        url = target
    return Answer(True, status, leaves_for="itself")


def _request_page(url: SplitResult, endpoint: Endpoint, connect_s: float) -> tuple[int, str]:
    """Send one GET for `url` to `endpoint`, and return the status and the location of a redirect, which is otherwise empty.
    The server's certificate is not checked.

    `connect_s` is the timeout for connecting only. Raises OSError if the connection fails.
    """
    with closing(http.client.HTTPConnection(endpoint.host, endpoint.port, connect_s)) as connection:
        connection.connect()
        connection.sock.settimeout(PAGE_S)
        if url.scheme == "https":
            # No secret is sent, and certificates at home are often signed by nobody whom this machine knows.
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
            connection.sock = context.wrap_socket(connection.sock, server_hostname=url.hostname)
        target = quote(f"{url.path or '/'}?{url.query}".removesuffix("?"), SAFE_URL_CHARACTERS, "latin-1")
        connection.request("GET", target, headers={"Host": url.netloc, **HEADERS})
        with connection.getresponse() as response:
            return response.status, response.getheader("Location", "") if 300 <= response.status < 400 else ""
