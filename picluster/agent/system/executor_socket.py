"""The socket between agent and executor: Unix datagrams, one for each message (man 7 unix). Neither waits for the other.

The executor listens in its own directory; the agent receives answers at a socket in its run directory. Both can restart at
any time, so each datagram is sent to a path and not over a connection.
"""

from __future__ import annotations

import grp
import os
import socket
import struct
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.agent.system import lease_record
from picluster.agent.system.service_processes import ServiceProcesses
from picluster.core.model.executor_messages import (
    Answer,
    Extend,
    Hold,
    Request,
    SendData,
    decode_executor_message,
    encode_executor_message,
)
from picluster.core.system.small_files import read_small
from picluster.errors import KernelError

if TYPE_CHECKING:  # the executor does not need netlink
    from picluster.agent.system.service_gate import ServiceGate


EXECUTOR_SOCKET = Path("/run/picluster-executor/socket")
REPLICATOR_SOCKET = Path("/run/picluster-volumes/agent.sock")
"""The replicator listens to the agent in the same way."""
AGENT_SOCKET = "answers.sock"
"""The socket in the agent's run directory at which it receives answers."""
LAB_SOCKET = "executor.sock"
"""The socket of an executor that listens in the agent's run directory, as on the virtual Pis of a lab."""
LONGEST_DATAGRAM = 1 << 16
MakeGate = Callable[[], "ServiceGate"]
GROUP = "picluster"
"""The group of the agents' user, the only one that may send requests to the executor."""
AGENT_GROUP = b"/system.slice/picluster.service"
"""The control group of the agent's unit, which other processes cannot join."""
CREDENTIALS = struct.Struct("iII")
"""struct ucred: process, user and group."""


class AgentEnd:
    """A `picluster.core.interfaces.Executor`. It also passes the ends of leases to the kernel, and records them."""

    def __init__(self, run_dir: Path, executor: Path | None = None, make_gate: MakeGate | None = None) -> None:
        """Bind the socket for answers. Raises OSError if the run directory is not writable.

        `make_gate` is called when the first service needs the rules that drop its packets after its lease.
        """
        self._make_gate = make_gate
        self._gate: ServiceGate | None = None
        self._path = run_dir / AGENT_SOCKET
        self._lab_executor = str(run_dir / LAB_SOCKET)
        self._executor = str(executor or EXECUTOR_SOCKET)
        self._socket = _bind_socket(self._path)
        self._processes = ServiceProcesses()
        self._leases = lease_record.LeaseRecord(str(run_dir / lease_record.FILE_NAME))

    def fileno(self) -> int:
        return self._socket.fileno()

    def runs(self, service: str) -> bool:
        """Return whether the service has any process on this machine."""
        return bool(self._processes.pids(service))

    def ask(self, request: Request) -> bool:
        """Send a request to the executor, or one for data to the replicator, and return whether it could be sent.

        A lease in the request is first recorded, and that of a `Hold` is passed to the kernel's gate.
        """
        self._apply_leases([request])
        return self._send(request)

    def ask_together(self, requests: Sequence[Request]) -> None:
        """Implements `picluster.core.interfaces.Executor`. Each request is a datagram."""
        self._apply_leases(requests)
        for request in requests:
            self._send(request)

    def _apply_leases(self, requests: Sequence[Request]) -> None:
        holds = (request for request in requests if isinstance(request, Hold))
        until_ns = {task.name: hold.until_ns for hold in holds for task in hold.tasks}
        if until_ns and self._make_gate is not None:
            self._open_gate(self._make_gate, until_ns)
        self._leases.record_lease(*(request for request in requests if isinstance(request, Hold | Extend)))

    def _send(self, request: Request) -> bool:
        datagram = encode_executor_message(request)
        for socket_path in (
            (str(REPLICATOR_SOCKET),) if isinstance(request, SendData) else (self._lab_executor, self._executor)
        ):
            with suppress(OSError):
                self._socket.sendto(datagram, socket_path)
                return True
        return False

    def _open_gate(self, make_gate: MakeGate, until_ns: dict[str, int]) -> None:
        """Let these services send packets until their leases end. Those without a control group of version 2 are left out.

        The gate is given up only if the kernel has never accepted its rules: without renewals, they drop all packets.
        """
        groups = {name: group for name in until_ns if (group := self._processes.get_v2_group(name))}
        try:
            self._gate = self._gate or make_gate()
            self._gate.open(groups, until_ns)
        except (KernelError, OSError):
            if self._gate is None or not self._gate.has_worked:
                self._make_gate = None  # docs/reference/data-rules.md describes what is not covered then

    def answers(self) -> list[Answer]:
        """Return the answers that wait at the socket, without blocking. Invalid datagrams are skipped."""
        answers = []
        for datagram, _, _ in _receive_all(self._socket):
            with suppress(ValueError):
                message = decode_executor_message(datagram)
                if isinstance(message, Answer):
                    answers.append(message)
        return answers

    def close(self) -> None:
        if self._gate is not None:
            self._gate.close()
        self._socket.close()
        self._path.unlink(missing_ok=True)


class ExecutorEnd:
    """The executor's side: receives requests and sends answers."""

    def __init__(
        self, path: Path = EXECUTOR_SOCKET, may_send: Callable[[int, int], bool] | None = None, kept: int | None = None
    ) -> None:
        """Listen at `path` for requests from the agent's group. Raises OSError if that fails.

        `may_send` judges the process and the user that have sent a request; it needs Linux. `kept` is the socket of an
        earlier run, with what was sent meanwhile.
        """
        self._socket = socket.socket(fileno=kept) if kept is not None and path.exists() else _bind_socket(path)
        self._socket.setblocking(False)
        self._agent = ""
        self._may_send = may_send
        self._accepted = b""
        """The credentials of the last sender. Its last requests count also after it has ended."""
        if may_send is not None and sys.platform == "linux":
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        with suppress(KeyError, PermissionError):  # without that group, only root may send
            os.chown(path, -1, grp.getgrnam(GROUP).gr_gid)
        path.chmod(0o660)

    def fileno(self) -> int:
        return self._socket.fileno()

    def requests(self) -> list[Request]:
        """Return the waiting requests of permitted senders, without blocking, and remember the last sender for answers."""
        requests = []
        for datagram, sender, credentials in _receive_all(self._socket):
            with suppress(ValueError):
                if self._is_sender_allowed(credentials) and not isinstance(
                    message := decode_executor_message(datagram), Answer
                ):
                    self._agent = sender
                    requests.append(message)
        return requests

    def _is_sender_allowed(self, credentials: bytes) -> bool:
        """Return whether the process with these credentials may send requests, and remember it if so."""
        if self._may_send is None or (credentials and credentials == self._accepted):
            return True
        if len(credentials) != CREDENTIALS.size or not self._may_send(*CREDENTIALS.unpack(credentials)[:2]):
            return False
        self._accepted = credentials
        return True

    def say(self, answer: Answer) -> None:
        """Send an answer to the sender of the last request. Errors are ignored, since it then repeats its request."""
        if self._agent:
            with suppress(OSError):
                self._socket.sendto(encode_executor_message(answer), self._agent)

    def close(self) -> None:
        self._socket.close()


def is_agent_or_root(process: int, user: int, processes: str = "/proc") -> bool:
    """Return whether the user is root, or the process is in the control group of the agent's unit.

    The Unix group is not enough: the companion and the notifier have it too, and listen on the network. `process` and `user`
    are IDs, and `processes` is the mount point of procfs. An unreadable control group gives False.
    """
    with suppress(OSError):
        return user == 0 or any(line.endswith(AGENT_GROUP) for line in read_small(f"{processes}/{process}/cgroup").split())
    return False


def _bind_socket(path: Path) -> socket.socket:
    """Return a non-blocking Unix datagram socket that is bound to the path, replacing any file there."""
    path.unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    listener.setblocking(False)
    listener.bind(str(path))
    return listener


def _receive_all(receiver: socket.socket) -> list[tuple[bytes, str, bytes]]:
    """Read all waiting datagrams. Each comes with its sender's path, and its credentials if the socket asks for them."""
    datagrams = []
    with suppress(BlockingIOError):
        while True:
            datagram, ancillary, _, sender = receiver.recvmsg(LONGEST_DATAGRAM, socket.CMSG_LEN(CREDENTIALS.size))
            datagrams.append((datagram, sender if isinstance(sender, str) else "", ancillary[0][2] if ancillary else b""))
    return datagrams
