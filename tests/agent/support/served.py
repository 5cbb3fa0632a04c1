"""An agent on the workbench behind a real control socket, and those who call it."""

from __future__ import annotations

import json
import select
import socket
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from picluster.agent.control import ControlServer, Reloads
from picluster.agent.system.control import (
    SOCKET_NAME,
    ControlSocket,
)
from picluster.core.model.events import Event, EventKind, Severity
from tests.agent.support.workbench import Bench
from tests.patience import PATIENCE_S, until


class ServedAgent:
    """An agent that holds `web`, its control socket, and callers."""

    def __init__(self, run_dir: Path, more: str = "") -> None:
        self.bench = Bench(more).holding()
        self.run_dir = run_dir
        self.reload: Callable[[], object] = dict
        self.socket = ControlSocket(run_dir)
        self.control = ControlServer(
            self.bench.agent, self.socket, Reloads(lambda: self.bench.agent.settings, lambda _: self.reload())
        )
        self.calls: list[socket.socket] = []

    def call(self) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        connection.connect(str(self.run_dir / SOCKET_NAME))
        connection.settimeout(PATIENCE_S)
        self.calls.append(connection)
        self.turn()
        return connection

    def turn(self) -> None:
        """What the agent's loop does about its callers."""
        readable, _, _ = select.select(self.socket.filenos(), [], [], 0)
        self.control.serve(readable)
        reloads = self.control.reloads
        reloads.turn()
        if reloads.is_awaited:
            until(lambda: bool(self.socket.filenos_to_write()), "the answer", meanwhile=reloads.turn)
            self.socket.flush()

    def asked(self, request: object, connection: socket.socket | None = None) -> dict[str, Any]:
        caller = connection or self.call()
        caller.sendall(json.dumps(request).encode() + b"\n")
        self.turn()
        return read_line(caller)

    def hung_up(self, connection: socket.socket) -> bool:
        """Whether the agent drops this caller within a few turns. Asks for nothing, and reads all that is there."""
        deadline = time.monotonic() + PATIENCE_S
        connection.setblocking(False)
        while time.monotonic() < deadline:
            self.turn()
            try:
                if not connection.recv(1 << 16):
                    return True
            except BlockingIOError:
                if len(self.socket.filenos()) == 1:
                    continue
                return False
            except ConnectionError:
                return True
        return False

    def close(self) -> None:
        for connection in self.calls:
            connection.close()
        self.socket.close()


def read_line(connection: socket.socket) -> dict[str, Any]:
    line = b""
    while not line.endswith(b"\n"):
        received = connection.recv(1)
        assert received, "hung up"
        line += received
    answer = json.loads(line)
    assert isinstance(answer, dict)
    return answer


def happening(text: str = "something") -> Event:
    return Event(EventKind.FITNESS, Severity.INFO, text)
