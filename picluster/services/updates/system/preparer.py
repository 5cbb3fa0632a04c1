"""Lets a copy of the trial's process prepare a start, since clients would wait while `prepare` loads its modules.

the start's condition              the copy
connects                    ──▶    joins the unit's control group, so that it ends with the start
                            ◀──    JOINED
the unit's name, in a line  ──▶    this shows that the start was not cancelled before
                            ◀──    error messages, then a byte with the exit code
"""

import os
import signal
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import NoReturn

from picluster.services.updates.node_paths import FAILED

JOINED = b"+"
END = b"\0"
CREDENTIALS_BYTES = 12
"""Of `struct ucred`, which begins with the process ID (man 7 unix)."""


def ask_preparer(path: str, unit: str) -> int | None:
    """Return the exit code for the start's condition, or None if no trial has taken the work on."""
    with socket.socket(socket.AF_UNIX) as connection:
        try:
            connection.connect(path)
            if connection.recv(1) != JOINED:
                return None
            connection.sendall(f"{unit}\n".encode())
        except OSError:
            return None
        messages, _, code = connection.makefile("rb").read().partition(END)
    sys.stderr.write(messages.decode(errors="replace"))
    return code[0] if code else FAILED


@contextmanager
def serve_preparations(path: str, prepare: Callable[[str], int], groups: str = "/sys/fs/cgroup") -> Iterator[None]:
    """Answer `ask_preparer` during the block. Enter it without threads or file locks, since it forks."""
    server = 0
    with suppress(OSError), socket.socket(socket.AF_UNIX) as listener:  # each start then prepares itself
        with suppress(FileNotFoundError):
            os.unlink(path)  # noqa: PTH108  pathlib is slow to import
        listener.bind(path)
        listener.listen()
        server = os.fork() or _accept_starts(listener, prepare, groups)
    try:
        yield
    finally:
        if server:
            os.kill(server, signal.SIGKILL)
            os.waitpid(server, 0)


def _accept_starts(listener: socket.socket, prepare: Callable[[str], int], groups: str) -> NoReturn:
    """The starts of an app wait for each other, so each gets a process."""
    try:
        while True:
            with listener.accept()[0] as connection:
                if not os.fork():
                    listener.close()
                    _prepare_start(connection, prepare, groups)
                    break
    except BaseException:
        sys.excepthook(*sys.exc_info())
    finally:
        os._exit(0)


def _prepare_start(connection: socket.socket, prepare: Callable[[str], int], groups: str) -> None:
    credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS_BYTES)
    with open(f"/proc/{int.from_bytes(credentials[:4], sys.byteorder)}/cgroup", encoding="utf-8") as file:  # noqa: PTH123
        [group] = (line[3:].strip() for line in file if line.startswith("0::"))
    os.write(os.open(f"{groups}{group}/cgroup.procs", os.O_WRONLY), b"0")  # 0 is the writer (man 7 cgroups)
    connection.sendall(JOINED)
    if (line := connection.makefile("rb").readline()).endswith(b"\n"):
        os.dup2(connection.fileno(), sys.stderr.fileno())
        code = prepare(line.decode().strip())
        sys.stderr.flush()
        connection.sendall(END + bytes([code]))
