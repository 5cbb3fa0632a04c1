"""One node fetches a page from another."""

from __future__ import annotations

import pytest

from picluster.core.model.http_page import Page
from picluster.core.system.network.http_server import listen, serve_in_background
from picluster.monitoring.system.page_client import MAX_PAGE_BYTES, fetch_json

HOST = "127.0.0.1"
PAGES = {
    "/good": Page('{"moves": 3}'),
    "/refused": Page("{}", status=503),
    "/list": Page("[]"),
    "/text": Page("hello"),
    "/long": Page(f'{{"a": "{"x" * MAX_PAGE_BYTES}"}}'),
}


def test_only_a_json_object_of_limited_size_is_an_answer() -> None:
    listener = listen(0, HOST)
    port = listener.getsockname()[1]
    with serve_in_background(listener, PAGES.__getitem__):
        assert fetch_json(HOST, port, "/good", 20) == {"moves": 3}
        for path in PAGES.keys() - {"/good"}:
            with pytest.raises(ValueError, match=r"response|Expecting value"):
                fetch_json(HOST, port, path, 20)


def test_a_silent_node_is_given_up() -> None:
    with listen(0, HOST) as silent, pytest.raises(TimeoutError):
        fetch_json(HOST, silent.getsockname()[1], "/good", 0.05)
