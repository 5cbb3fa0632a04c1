"""One request to this node's replicator: a line of JSON each way on a Unix socket for root (man 7 unix).

It imports almost nothing, since a takeover waits for programs that begin with it.
"""

from __future__ import annotations

import json
import socket
import time

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

__all__ = ["LONGEST_LINE", "RUN_PLACE", "SOCKET", "NoReplicatorError", "request"]

RUN_PLACE = "/run/picluster-volumes"
SOCKET = "replicator.sock"
STARTING_S = 20.0
"""At boot a service may start before the replicator."""
RESTARTING_S = 5.0
"""When a service ends, the replicator may be restarting, or have left with its last volume."""
LONGEST_LINE = 1 << 16


class NoReplicatorError(Exception):
    """None runs on this node."""


def request(asked: Mapping[str, str], place: str = RUN_PLACE, answer_s: float = 3_600.0) -> dict[str, Any]:
    """The answer; with `error` where the replicator refuses. Raises NoReplicatorError."""
    deadline_s = time.monotonic() + (RESTARTING_S if asked.get("do") == "close" else STARTING_S)
    while True:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            try:
                connection.connect(f"{place}/{SOCKET}")
            except OSError as error:
                if time.monotonic() < deadline_s and not isinstance(error, PermissionError):
                    time.sleep(0.2)
                    continue
                mend = "Look at: systemctl status picluster-volumes"
                raise NoReplicatorError(f"no replicator answers on this node ({error.strerror}). {mend}") from None
            connection.settimeout(answer_s)
            connection.sendall(json.dumps(asked).encode() + b"\n")
            with connection.makefile("rb") as answers:
                line = answers.readline(LONGEST_LINE)
        answer: dict[str, Any] = json.loads(line) if line else {"error": "the replicator has ended"}
        return answer
