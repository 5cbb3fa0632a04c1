"""Asks this machine's agent through its control socket, which `picluster.agent.control` describes.

The program `picluster` could do it, too, but its imports take seconds on a small Pi.
"""

from __future__ import annotations

import json
import socket
from typing import Any

from picluster.provision.remote.node import Node

SOCKET = "/run/picluster/agent.sock"
ANSWER_S = 1.0
LONGEST_STATUS = 1 << 20


def ask_status(node: Node) -> dict[str, Any] | None:
    """Its status; None if no agent answers in time."""
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.settimeout(ANSWER_S)
            connection.connect(str(node.at(SOCKET)))
            connection.sendall(b'{"do": "status"}\n')
            answer = b""
            while not answer.endswith(b"\n") and len(answer) < LONGEST_STATUS:
                chunk = connection.recv(1 << 16)
                if not chunk:
                    break
                answer += chunk
        status = json.loads(answer)["status"]
    except (OSError, ValueError, TypeError, LookupError):
        return None
    return status if isinstance(status, dict) else None
