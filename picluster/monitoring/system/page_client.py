"""Fetches a JSON page from `http_server` on another node, with limited time and size.

That server ends each answer by closing the connection. So this does without `http.client`, which loads TLS and the package
`email`, and would keep them in the companion's memory.
"""

from __future__ import annotations

import json
import socket
import time
from typing import Any

MAX_PAGE_BYTES = 64 * 1024


def fetch_json(host: str, port: int, path: str, timeout_s: float) -> dict[str, Any]:
    """Fetch a page by HTTP GET, and return the JSON object in it.

    Raises OSError without an answer in time, and ValueError for any other answer.
    """
    end_s = time.monotonic() + timeout_s
    received = b""
    name = f"[{host.partition('%')[0]}]" if ":" in host else host
    with socket.create_connection((host, port), timeout_s) as connection:
        connection.sendall(f"GET {path} HTTP/1.0\r\nHost: {name}:{port}\r\n\r\n".encode())
        while chunk := connection.recv(MAX_PAGE_BYTES):
            received += chunk
            if len(received) > MAX_PAGE_BYTES:
                raise ValueError("the response is too long")
            if (left_s := end_s - time.monotonic()) <= 0:
                raise TimeoutError
            connection.settimeout(left_s)
    head, _, body = received.partition(b"\r\n\r\n")
    page = json.loads(body) if head.split()[1:2] == [b"200"] else None
    if isinstance(page, dict):
        return page
    raise ValueError("the response is not a JSON object")
