"""Asks the system for the addresses of names, as any program does (man 3 getaddrinfo)."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterable
from contextlib import suppress
from threading import Thread


def resolve_host_names(names: Iterable[str], most_s: float = 5.0) -> dict[str, tuple[str, ...]]:
    """Resolve the names in parallel, and return their IP addresses by name. Names without an address, or without an answer
    within `most_s`, are left out."""
    addresses_by_name: dict[str, tuple[str, ...]] = {}

    def resolve(name: str) -> None:
        with suppress(OSError, UnicodeError):
            answers = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
            addresses_by_name[name] = tuple(dict.fromkeys(str(socket_address[0]) for *_, socket_address in answers))

    # A lookup cannot be ended, so nothing waits for it.
    threads = [Thread(target=resolve, args=(name,), daemon=True) for name in names]
    for thread in threads:
        thread.start()
    end_s = time.monotonic() + most_s
    for thread in threads:
        thread.join(max(0.0, end_s - time.monotonic()))
    return dict(addresses_by_name)
