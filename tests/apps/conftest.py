import os
import socket

import pytest


@pytest.fixture(autouse=True)
def _no_public_registry(monkeypatch):
    """`services add` asks the registry of each image. Only those on loopback answer, also where the tests get no network of
    their own. Without root certificates to load, the other requests fail in no time."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        monkeypatch.setenv("https_proxy", f"http://127.0.0.1:{closed.getsockname()[1]}")
        monkeypatch.setenv("SSL_CERT_FILE", os.devnull)
        yield
