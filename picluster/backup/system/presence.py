"""Whether another machine is on, whatever has become of its programs."""

from __future__ import annotations

import socket

__all__ = ["answers"]

ANSWER_S = 5.0


def answers(address: str, port: int) -> bool:
    """A refusal is an answer too: it comes from the kernel."""
    try:
        socket.create_connection((address, port), timeout=ANSWER_S).close()
    except OSError as error:
        return isinstance(error, ConnectionRefusedError)
    return True
