"""Asks other machines' kernels by TCP: whether they are on, and whether one of them is creating the repository."""

from __future__ import annotations

import errno
import random
import socket
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager

from picluster.errors import BackupError

ANSWER_S = 5.0
LOCK_TIMEOUT_S = 120.0


def is_host_answering(address: str, port: int) -> bool:
    """Return whether a machine accepts or refuses a TCP connection. A refusal counts, since it comes from its kernel."""
    try:
        socket.create_connection((address, port), timeout=ANSWER_S).close()
    except OSError as error:
        return isinstance(error, ConnectionRefusedError)
    return True


@contextmanager
def hold_port_lock(port: int, peers: Sequence[tuple[str, int]], most_s: float = LOCK_TIMEOUT_S) -> Iterator[None]:
    """Hold a lock among nodes during the block, by listening on a TCP port while none of the peers listens on its own.

    Each node listens before it tries the others, so of two that come at once, at least one sees the other. A process that
    dies leaves no lock behind. Raises BackupError after waiting for `most_s`.
    """
    deadline_s = time.monotonic() + most_s
    is_dual_stack = socket.has_dualstack_ipv6()
    while True:
        with ExitStack() as stack:
            try:
                family = socket.AF_INET6 if is_dual_stack else socket.AF_INET
                stack.enter_context(socket.create_server(("", port), family=family, dualstack_ipv6=is_dual_stack))
                busy_port = next((f"port {peer[1]} of {peer[0]}" for peer in peers if _is_listening(peer)), "")
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
                busy_port = f"port {port} of this node"
            if not busy_port:
                yield
                return
        if time.monotonic() >= deadline_s:
            raise BackupError(
                f"cannot create the repository: TCP {busy_port}, which serves as a lock, is still in use. See: ss -tlnp"
            )
        time.sleep(random.uniform(0.1, 1.0))  # two that saw each other must not come back at once


def _is_listening(endpoint: tuple[str, int]) -> bool:
    """Return whether a TCP connection to this address and port succeeds."""
    try:
        socket.create_connection(endpoint, timeout=ANSWER_S).close()
    except OSError:
        return False
    return True
