"""Where OpenSSH's client, its settings and its agent are."""

from __future__ import annotations

import os
import socket
import sys
from pathlib import Path
from typing import Protocol

if sys.platform == "win32":
    SYSTEM_FILE = Path(os.environ.get("PROGRAMDATA", "C:/ProgramData"), "ssh", "ssh_config")
    INSTALL = "add it in Settings, System, Optional features, as OpenSSH Client"
else:
    SYSTEM_FILE = Path("/etc/ssh/ssh_config")
    INSTALL = "run: apt install openssh-client"
PIPES = "\\\\.\\pipe\\"


class AgentConnection(Protocol):
    def send(self, data: bytes, /) -> int: ...
    def recv(self, size: int, /) -> bytes: ...
    def close(self) -> None: ...


class _Pipe:
    def __init__(self, path: str) -> None:
        self._file = Path(path).open("r+b", buffering=0)  # noqa: SIM115  open until `close`

    def send(self, data: bytes, /) -> int:
        return self._file.write(data)

    def recv(self, size: int, /) -> bytes:
        return self._file.read(size)

    def close(self) -> None:
        self._file.close()


def usual_agent() -> str:
    """The place of the user's SSH agent; empty without one."""
    named = os.environ.get("SSH_AUTH_SOCK", "")
    return f"{PIPES}openssh-ssh-agent" if sys.platform == "win32" and not _is_pipe(named) else named


def connect_agent(path: str, timeout_s: float) -> AgentConnection:
    """By a Unix socket, and on Windows by a named pipe. Raises OSError."""
    if sys.platform == "win32":
        if not _is_pipe(path):
            raise FileNotFoundError(path)
        return _Pipe(path)
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(timeout_s)
    try:
        connection.connect(path)
    except OSError:
        connection.close()
        raise
    return connection


def _is_pipe(path: str) -> bool:
    return path.replace("/", "\\").startswith(PIPES)
