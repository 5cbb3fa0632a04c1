"""A daemon's socket for requests (`picluster.core.requests`): a Unix stream socket in its run directory (man 7 unix).

A user who can open it can command the daemon. No client can slow the daemon down: unread answers wait in memory up to a
limit, then the client is dropped, and so is one that sends an endless line. If the process has no descriptor left for a
client, it closes a spare one to accept and disconnect it: otherwise the socket would stay readable, and the daemon would
never sleep.

A lock on the run directory (man 2 flock) allows one such daemon per node. The kernel releases it when the daemon ends, so a
socket that is found under the lock was left by a killed one, and is deleted.
"""

from __future__ import annotations

import errno
import fcntl
import grp
import os
import pwd
import socket
import stat
from collections.abc import Collection
from contextlib import ExitStack, suppress
from itertools import count
from pathlib import Path
from typing import BinaryIO

from picluster.errors import ControlError

LONGEST_REQUEST = 4_096
LARGEST_BACKLOG = 1 << 18
"""Bytes that may wait for a client before it is dropped."""
MOST_CALLERS = 16


class Caller:
    """One connection, with its unprocessed data in both directions."""

    def __init__(self, number: int, connection: socket.socket) -> None:
        self.number = number
        self.connection = connection
        self.incoming = b""
        self.outgoing = b""
        self.is_closing = False
        """Whether the client sends nothing more, and is closed when it has received its answers."""


class RequestSocket:
    """A `picluster.core.interfaces.Callers`."""

    def __init__(self, path: Path, name: str, *, for_group: bool = False, most_callers: int = MOST_CALLERS) -> None:
        """Lock the run directory, which is created if missing, and listen at `path` for the daemon `name`.

        Only this user may open the socket, and with `for_group` the user's own group. Raises ControlError if that fails, or
        if another daemon uses the directory.
        """
        self._path = path
        self._most_callers = most_callers
        self._callers: dict[int, Caller] = {}
        self._numbers = count(1)
        with ExitStack() as undo:
            self._lock = _lock_run_directory(path.parent, name)
            undo.callback(os.close, self._lock)
            self._spare = _open_spare_descriptor()
            undo.callback(self._spare.close)
            self._listener = _listen(path, name, 0o117 if for_group and _has_own_group() else 0o177, most_callers)
            undo.pop_all()
        self._listener_filenos = (self._listener.fileno(),)

    def filenos(self) -> tuple[int, ...]:
        """Return the descriptors to watch for reading: the listener, and the clients that may still send."""
        if not self._callers:
            return self._listener_filenos
        caller_filenos = (caller.connection.fileno() for caller in self._callers.values() if not caller.is_closing)
        return (*self._listener_filenos, *caller_filenos)

    def filenos_to_write(self) -> list[int]:
        if not self._callers:
            return []
        return [caller.connection.fileno() for caller in self._callers.values() if caller.outgoing]

    def requests(self, readable: Collection[int]) -> list[tuple[int, bytes]]:
        """Accept a new client, read from the readable ones, and return each complete line with its caller's number."""
        if self._listener.fileno() in readable:
            self._accept()
        request_lines: list[tuple[int, bytes]] = []
        for caller in list(self._callers.values()):
            if caller.connection.fileno() in readable:
                request_lines += [(caller.number, line) for line in self._read_lines(caller)]
        return request_lines

    def queue_reply(self, caller: int, line: bytes) -> bool:
        """Queue a line for the caller until the next `flush`. Return False if the caller has disconnected."""
        addressee = self._callers.get(caller)
        if addressee is not None:
            addressee.outgoing += line + b"\n"
        return addressee is not None

    def flush(self) -> None:
        """Send queued answers without blocking, and drop the clients that are finished, gone or too slow."""
        for caller in list(self._callers.values()):
            if (caller.outgoing and not self._write(caller)) or (caller.is_closing and not caller.outgoing):
                self._drop(caller)

    def close(self) -> None:
        """Send the waiting answers that clients accept at once, disconnect them, remove the socket and release the lock.
        Calling this again does nothing."""
        if self._listener.fileno() < 0:
            return
        self.flush()
        for caller in list(self._callers.values()):
            self._drop(caller)
        self._listener.close()
        self._path.unlink(missing_ok=True)
        self._spare.close()
        os.close(self._lock)

    def _accept(self) -> None:
        """Accept a client and give it a number. Disconnect it at once if there are too many, or no descriptor is left."""
        try:
            connection, _ = self._listener.accept()
        except OSError as error:
            if error.errno in (errno.EMFILE, errno.ENFILE):
                self._reject_pending_client()
            return  # else the client has disconnected
        if len(self._callers) >= self._most_callers:
            connection.close()
            return
        connection.setblocking(False)
        number = next(self._numbers)
        self._callers[number] = Caller(number, connection)

    def _reject_pending_client(self) -> None:
        """Disconnect the client that has waited longest, since there is no descriptor for it."""
        self._spare.close()
        # Another thread may take the free descriptor; then the next call tries again.
        with suppress(OSError):
            self._listener.accept()[0].close()
        with suppress(OSError):
            self._spare = _open_spare_descriptor()

    def _read_lines(self, caller: Caller) -> list[bytes]:
        """Receive from a client and return its complete lines. Mark it for closing at the end of its input, or if a line is
        too long.

        A socket error counts as the end of input.
        """
        try:
            received = caller.connection.recv(LONGEST_REQUEST)
        except BlockingIOError:
            return []
        except OSError:
            received = b""
        *lines, caller.incoming = (caller.incoming + received).split(b"\n")
        caller.is_closing = not received or len(caller.incoming) >= LONGEST_REQUEST
        return lines

    @staticmethod
    def _write(caller: Caller) -> bool:
        """Send as much of the client's queued answers as possible. Return False if it is gone, or reads too slowly."""
        try:
            sent = caller.connection.send(caller.outgoing)
        except BlockingIOError:
            sent = 0
        except OSError:
            return False
        caller.outgoing = caller.outgoing[sent:]
        return len(caller.outgoing) <= LARGEST_BACKLOG

    def _drop(self, caller: Caller) -> None:
        self._callers.pop(caller.number, None)
        caller.connection.close()


def _lock_run_directory(run_dir: Path, name: str) -> int:
    """Create and lock the run directory, and return the descriptor that holds the lock. Raises ControlError, also if another
    daemon has it."""
    try:
        run_dir.mkdir(parents=True, exist_ok=True)
        descriptor = os.open(run_dir, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    except OSError as error:
        fix = f"start the {name} as root, or set run_dir to a directory you own"
        raise ControlError(f"{run_dir} cannot be used as the run directory ({error.strerror}); {fix}") from error
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        os.close(descriptor)
        raise ControlError(f"another {name} is using {run_dir}; stop it, or set another run_dir for this one") from error
    return descriptor


def _open_spare_descriptor() -> BinaryIO:
    """Open /dev/null, to keep a descriptor in reserve for when the process has none left."""
    return Path(os.devnull).open("rb", buffering=0)


def _has_own_group() -> bool:
    """Tell whether this user's group has the user's name. Then its other members were added on purpose."""
    try:
        return pwd.getpwuid(os.geteuid()).pw_name == grp.getgrgid(os.getegid()).gr_name
    except KeyError:
        return False


def _listen(path: Path, name: str, umask: int, backlog: int) -> socket.socket:
    """Create a listening Unix socket at the path, in place of a stale one. The caller must hold the lock of the run
    directory. Raises ControlError if another kind of file is there, or listening fails.

    `umask` applies only while the socket is created, and so decides who may connect.
    """
    if path.exists() and not stat.S_ISSOCK(path.stat().st_mode):
        raise ControlError(f"{path} exists but is not a socket; move or delete it")
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    previous_umask = os.umask(umask)
    try:
        path.unlink(missing_ok=True)
        listener.bind(str(path))
        listener.listen(backlog)
    except OSError as error:
        listener.close()
        raise ControlError(f"cannot listen on {path} ({error}); set another run_dir for the {name}") from error
    finally:
        os.umask(previous_umask)
    listener.setblocking(False)
    return listener
