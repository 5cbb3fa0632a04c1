"""The logins of the nightly run. They use OpenSSH's client, since nodes lack the controller's libraries for SSH.

The run logs in to its own node too. So if it is killed, the program there still finishes its step, as on any other.
"""

from __future__ import annotations

import json
import shlex
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress

from picluster.core.model.inventory import Node
from picluster.core.model.nightly import KEY
from picluster.core.portable.processes import Process, start
from picluster.errors import AccessError
from picluster.nightly.places import ACCOUNT, KNOWN_HOSTS
from picluster.provision.nodes.requests import PICLUSTER
from picluster.provision.nodes.shell import Answer
from picluster.provision.remote import COMMAND, RequestEncoder, payload
from picluster.provision.remote.lock import LOCK
from picluster.provision.remote.marks import STANDBY_MARK
from picluster.provision.steps import Blob

SSH_FAILED = 255
LOGIN_S = 120.0
OPTIONS = (
    *("BatchMode=yes", "IdentitiesOnly=yes", f"IdentityFile={KEY}", "LogLevel=ERROR"),
    *("StrictHostKeyChecking=yes", f"UserKnownHostsFile={KNOWN_HOSTS}", "GlobalKnownHostsFile=/dev/null"),
    *("UpdateHostKeys=no", "CheckHostIP=no", "ConnectTimeout=30", "ServerAliveInterval=15", "ServerAliveCountMax=4"),
)
STANDBY_GUARD = f"""read line; echo '{{"ready": true}}'; exec >/dev/null 2>&1; cat
test -e {STANDBY_MARK} && sleep 10 && test "$(systemctl is-system-running)" != stopping &&
flock {LOCK} test -e {STANDBY_MARK} && {PICLUSTER[0]} active && rm {STANDBY_MARK}"""
"""Runs as long as the login. If the node in charge dies during this node's update, it lets dpkg finish, and ends the
standby: nobody else would, and this node may be the only successor."""


def build_ssh_command(node: Node, host: str) -> list[str]:
    """Return the command that runs its next word as a shell line on the node."""
    options = (word for option in (*OPTIONS, f"HostKeyAlias={node.name}") for word in ("-o", option))
    return ["ssh", "-F", "/dev/null", *options, "-p", str(node.access.port), "-l", ACCOUNT, host, "sudo", "-n", "sh", "-c"]


class OpenSshShell:
    """A `picluster.provision.nodes.shell.Shell` with a process for each command. All commands run as root."""

    def __init__(self, command: Sequence[str]) -> None:
        """`command` is that of `build_ssh_command`."""
        self._command = command
        self._lock = threading.Lock()
        self._is_closed = False
        self._processes: set[Process] = set()
        self._idle: dict[str, Process] = {}
        """The commands of `exchange` that wait for their next line."""
        self._program: tuple[Process, RequestEncoder] | None = None

    def log_in(self) -> OpenSshShell:
        """Raises AccessError."""
        lines: list[str] = []
        if self.exchange(STANDBY_GUARD, "", lines.append, timeout_s=LOGIN_S):
            raise AccessError("; ".join(lines) or "the login was refused")
        return self

    def talk(self, request: Mapping[str, object], blobs: Sequence[Blob] = ()) -> Iterator[Answer]:
        process, encoder = self._program or self._start_program()
        self._program = None
        is_reusable = True
        last_line = ""
        try:
            _write(process, [encoder.encode(request)])
            _write(process, (piece for blob in blobs for piece in blob.pieces()))
            for last_line in _read_lines(process):
                answer = _parse_answer(last_line)
                if answer.get("kind") == "end":
                    self._program = (process, encoder) if is_reusable else None
                    return
                is_reusable = is_reusable and answer.get("kind") not in ("failed", "busy")
                if answer:
                    yield answer
            raise AccessError(f"the program on the node exited early (exit code {process.wait()}): {last_line[:200]}")
        finally:
            if self._program is None:
                self._end(process)

    def run(self, command: str, emit: Callable[[str], None], *, root: bool = False, timeout_s: float | None = None) -> int:  # noqa: ARG002  all run as root
        return self._feed(command, (), emit, timeout_s)

    def feed(self, command: str, pieces: Iterable[bytes], emit: Callable[[str], None]) -> int:
        return self._feed(command, pieces, emit, None)

    def exchange(
        self,
        command: str,
        line: str,
        emit: Callable[[str], None],
        *,
        root: bool = False,  # noqa: ARG002  as above
        timeout_s: float | None = None,
    ) -> int:
        process = self._idle.pop(command, None) or self._start(command)
        answer = ""
        try:
            with _killing_after(process, timeout_s):
                _write(process, [f"{line}\n".encode()])
                for answer in _read_lines(process):
                    emit(answer)
                    if answer.startswith('{"'):
                        self._idle[command] = process
                        return 0
                return _await_exit_code(process, answer)
        finally:
            if command not in self._idle:
                self._end(process)

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            processes = list(self._processes)
        for process in processes:
            process.kill()
            process.wait()

    def _feed(self, command: str, pieces: Iterable[bytes], emit: Callable[[str], None], timeout_s: float | None) -> int:
        process = self._start(command)
        line = ""
        try:
            with _killing_after(process, timeout_s):
                _write(process, pieces)
                _close_input(process)
                for line in _read_lines(process):
                    emit(line)
                return _await_exit_code(process, line)
        finally:
            self._end(process)

    def _start_program(self) -> tuple[Process, RequestEncoder]:
        process = self._start(f"exec {shlex.join(COMMAND)}")
        _write(process, [b"%d\n" % len(payload()), payload()])
        return process, RequestEncoder()

    def _start(self, command: str) -> Process:
        with self._lock:
            if self._is_closed:
                raise AccessError("the connection was closed")
            process = start(
                ["sh", "-c", 'exec "$@" 2>&1', "sh", *self._command, shlex.quote(command)], fed=True, errors=False
            )
            self._processes.add(process)
        return process

    def _end(self, process: Process) -> None:
        process.kill()
        process.wait()
        _close_input(process)
        assert process.stdout is not None
        process.stdout.close()
        with self._lock:
            self._processes.discard(process)


def _write(process: Process, pieces: Iterable[bytes]) -> None:
    """If the command has ended, that shows when its output is read."""
    assert process.stdin is not None
    with suppress(BrokenPipeError):
        for piece in pieces:
            process.stdin.write(piece)
        process.stdin.flush()


def _close_input(process: Process) -> None:
    assert process.stdin is not None
    with suppress(BrokenPipeError):
        process.stdin.close()


def _read_lines(process: Process) -> Iterator[str]:
    assert process.stdout is not None
    return (line.decode(errors="replace").rstrip("\r\n") for line in process.stdout)


def _parse_answer(line: str) -> Answer:
    with suppress(ValueError):
        if isinstance(answer := json.loads(line), dict):
            return answer
    return {}


def _await_exit_code(process: Process, last_line: str) -> int:
    code = process.wait()
    if code < 0:
        raise AccessError("the command timed out, or its connection was closed")
    if code == SSH_FAILED:
        raise AccessError(last_line or "the connection was lost")
    return code


@contextmanager
def _killing_after(process: Process, timeout_s: float | None) -> Iterator[None]:
    timer = threading.Timer(timeout_s or threading.TIMEOUT_MAX, process.kill)
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
