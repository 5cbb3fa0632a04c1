"""Finds published ports of containers that lead nowhere, as after `nft flush ruleset`.

Podman reserves each published port with a listening socket that accepts nothing; firewall rules send connections past it to
the container. Without these rules connections pile up at that socket, and a TCP check even passes.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from picluster.core.model.containers import Port

TABLES = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))
LISTENING = "0A"
CONNECT_S = 1.0


def leads_nowhere(published: Port) -> bool:
    """Whether connections to this port end on the node, where nobody accepts them. It connects only if some wait there."""
    port = published.number
    if port not in _ports_with_a_queue(int(time.monotonic())):
        return False
    try:
        with socket.create_connection((published.at or "127.0.0.1", port), CONNECT_S) as connection:
            own = connection.getsockname()[1]
            return any((local, remote) == (port, own) for local, remote, _, _ in _sockets())
    except TimeoutError:
        return True  # the queue is full
    except OSError:
        return False


@lru_cache(maxsize=1)
def _ports_with_a_queue(_second: int) -> frozenset[int]:
    """The kernel takes milliseconds for its tables, so all containers share one look."""
    return frozenset(local for local, _, state, waiting in _sockets() if state == LISTENING and waiting)


def _sockets() -> Iterator[tuple[int, int, str, int]]:
    """The local and the remote port, the state and the receive queue of each (Documentation/networking/proc_net_tcp.rst)."""
    for table in TABLES:
        with suppress(OSError):
            for line in table.read_text(encoding="ascii").splitlines()[1:]:
                _, local, remote, state, queues, *_ = line.split()
                yield _last_number(local), _last_number(remote), state, _last_number(queues)


def _last_number(field: str) -> int:
    return int(field.rpartition(":")[2], 16)
