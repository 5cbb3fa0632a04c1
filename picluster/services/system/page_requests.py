"""Requests a web page as a visitor without a login would."""

from __future__ import annotations

import http.client
import ssl
from contextlib import closing
from urllib.parse import SplitResult, quote, urljoin, urlsplit

from picluster.services.health.answers import Answer

MOST_REDIRECTS = 8
PORTS = {"http": 80, "https": 443}
HEADERS = {"User-Agent": "picluster", "Accept": "text/html,*/*", "Connection": "close"}
SAFE_URL_CHARACTERS = "%/:=&?~+!$,;'@()*[]"


def visit_page(page: str, host: str, port: int, *, connect_s: float, page_s: float, may_change_port: bool = False) -> Answer:
    """Request the URL `page` at this host and port, and follow redirects on the same host. Return the last status, and where
    they led. Raises OSError, `http.client.HTTPException` or ValueError.

    After `MOST_REDIRECTS`, the page counts as leading to itself.
    """
    first_url = urlsplit(page)
    url = first_url
    for _ in range(MOST_REDIRECTS):
        status, location = _request_page(url, host, port, connect_s, page_s)
        if not location:
            path = url.path.partition(";")[0] or "/"
            return Answer(True, status, "" if path == first_url.path else path)
        target = urlsplit(urljoin(url.geturl(), location))
        if target.hostname != url.hostname or target.scheme not in PORTS:
            return Answer(True, status, leaves_for=target.netloc.rpartition("@")[2] or target.scheme)
        if (target.scheme, target.port) != (url.scheme, url.port):
            target_port = target.port or PORTS[target.scheme]
            if not may_change_port and target_port != port:
                return Answer(True, status, leaves_for=f"its port {target_port}")
            port = target_port
        url = target
    return Answer(True, status, leaves_for="itself")


def _request_page(url: SplitResult, host: str, port: int, connect_s: float, page_s: float) -> tuple[int, str]:
    """Send one GET for `url` to this port, and return the status and the location of a redirect, which is otherwise empty.
    The server's certificate is not checked.

    `connect_s` is the timeout for connecting only. Raises OSError if the connection fails.
    """
    with closing(http.client.HTTPConnection(host, port, connect_s)) as connection:
        connection.connect()
        connection.sock.settimeout(page_s)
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
