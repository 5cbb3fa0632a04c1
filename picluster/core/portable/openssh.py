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
PIPE_PREFIX = "\\\\.\\pipe\\"


class AgentConnection(Protocol):
    """A connection to an SSH agent, with the methods of a socket."""

    def send(self, data: bytes, /) -> int: ...
    def recv(self, size: int, /) -> bytes: ...
    def close(self) -> None: ...


class _Pipe:
    """A named pipe of Windows, with the methods of a socket."""

    def __init__(self, path: str) -> None:
        self._file = Path(path).open("r+b", buffering=0)  # noqa: SIM115  open until `close`

    def send(self, data: bytes, /) -> int:
        return self._file.write(data)

    def recv(self, size: int, /) -> bytes:
        return self._file.read(size)

    def close(self) -> None:
        self._file.close()


def default_ssh_agent_path() -> str:
    """Return the path of the socket or named pipe of the user's SSH agent, or "" if there is none."""
    socket_path = os.environ.get("SSH_AUTH_SOCK", "")
    return f"{PIPE_PREFIX}openssh-ssh-agent" if sys.platform == "win32" and not _is_pipe(socket_path) else socket_path


def connect_agent(path: str, timeout_s: float) -> AgentConnection:
    """Connect to an SSH agent by its Unix socket, or on Windows by its named pipe. Raises OSError."""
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
    return path.replace("/", "\\").startswith(PIPE_PREFIX)
