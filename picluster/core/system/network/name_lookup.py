"""Asks the system for the addresses of names, as any program does (man 3 getaddrinfo)."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterable
from contextlib import suppress
from threading import Thread


def addresses_of(names: Iterable[str], most_s: float = 5.0) -> dict[str, tuple[str, ...]]:
    """By name; names without an address, or without an answer in time, are left out."""
    found: dict[str, tuple[str, ...]] = {}

    def look(name: str) -> None:
        with suppress(OSError, UnicodeError):
            answers = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
            found[name] = tuple(dict.fromkeys(str(place[0]) for *_, place in answers))

    # A lookup cannot be ended, so nothing waits for it.
    threads = [Thread(target=look, args=(name,), daemon=True) for name in names]
    for thread in threads:
        thread.start()
    end_s = time.monotonic() + most_s
    for thread in threads:
        thread.join(max(0.0, end_s - time.monotonic()))
    return dict(found)
