"""An open login on a node: runs the node program as root, and other commands.

`SshShell` is a `picluster.provision.nodes.shell.Shell` for real nodes.

paramiko logs its errors with tracebacks, and Python prints them if there is no handler. They are reported as exceptions
here, so its log needs a null handler.
"""

from __future__ import annotations

import logging
import secrets
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import replace
from itertools import chain
from typing import Any

import paramiko

from picluster.core.login_shell import join_words
from picluster.errors import AccessError, LoginError, NotStartedError, SudoError, TrustError
from picluster.provision.remote import COMMAND
from picluster.provision.ssh.command import (
    LONGEST_ANSWER_BYTES,
    LONGEST_LINE_BYTES,
    TAIL_BYTES,
    CommandTimeoutError,
    LineSplitter,
    NodeProgram,
    SshCommand,
    Sudo,
    wait_for_start,
)
from picluster.provision.ssh.connect import OpenLogin, RouteConnector, UnreachableError
from picluster.provision.ssh.credentials import Credentials
from picluster.provision.ssh.host_key_policies import host_key_of
from picluster.provision.ssh.host_keys import HostKeyVerifier, RefusedError
from picluster.provision.ssh.login_errors import describe_session_failure
from picluster.provision.ssh.transport import DEFAULT_SSH_TIMEOUTS, SshTimeouts
from picluster.provision.ssh.user_config import Route, SshTarget, UserSshConfig
from picluster.provision.steps import Blob
from picluster.provision.trust.host_key import HostKey

ROOT = "root"
READY = b"picluster ready\n"
FATAL_ANSWERS = ("failed", "busy")
"""Answers after which the node program ends."""

logging.getLogger("paramiko").addHandler(logging.NullHandler())


def connect(
    target: SshTarget,
    credentials: Credentials,
    trust: HostKeyVerifier,
    configuration: UserSshConfig,
    patience: SshTimeouts = DEFAULT_SSH_TIMEOUTS,
    *,
    search: Callable[[], tuple[str, ...]] = tuple,
) -> SshShell:
    """Log in on a node, at the first of its addresses that works. A refused login ends the search. If none works, the
    addresses from `search` are tried, whose failures are not reported.

    Raises AccessError, in bounded time except for questions to the user. It is the subclass TrustError if no address works
    and one has a host key that is not the node's, and LoginError if the login is refused.
    """
    connector = RouteConnector(credentials, trust, configuration, patience)

    def log_in(route: Route) -> SshShell:
        try:
            login = connector.log_in_to_node(target.node, route)
        except AccessError as error:
            if type(error) is not AccessError:  # it names its cause already
                raise
            raise LoginError(str(error)) from error
        return SshShell(target.node, route, login, credentials, patience)

    failures: list[AccessError] = []
    for route in configuration.find_routes(target):
        try:
            return log_in(route)
        except RefusedError:
            raise
        except (TrustError, UnreachableError) as error:
            failures.append(error)
    for route in configuration.find_routes(replace(target, hosts=hosts)) if (hosts := search()) else ():
        try:
            return log_in(route)
        except RefusedError:
            raise
        except (TrustError, UnreachableError):
            continue
    if trust_errors := [failure for failure in failures if isinstance(failure, TrustError)]:
        raise trust_errors[0]
    raise failures[0] if len(failures) == 1 else AccessError("; ".join(str(failure) for failure in failures))


class OpenCommand:
    """A command whose input and output are bytes. Its methods raise AccessError if the connection is lost."""

    def __init__(
        self,
        command: SshCommand,
        early_output: tuple[bytes, bytes],
        translate_errors: Callable[[], AbstractContextManager[None]],
    ) -> None:
        """`early_output` is what has already been read from its standard output and standard error."""
        self._command = command
        self._pieces = chain((early_output,), command.read_outputs())
        self._translate_errors = translate_errors
        self._errors = b""

    def write(self, data: bytes) -> None:
        """Write to the command's standard input. Raises BrokenPipeError if the command has ended."""
        if self._command.has_ended:
            raise BrokenPipeError
        with self._translate_errors():
            self._command.write(data)

    def close_input(self) -> None:
        with self._translate_errors():
            self._command.close_input()

    def read(self) -> Iterator[bytes]:
        """Yield the command's standard output in pieces until it ends, and keep the end of its standard error."""
        with self._translate_errors():
            for output, errors in self._pieces:
                self._errors = (self._errors + errors)[-TAIL_BYTES:]
                if output:
                    yield output

    def wait(self) -> tuple[int, bytes]:
        """Wait for the command to end, and discard the rest of its output. Returns its exit code, and the end of its
        standard error."""
        for _ in self.read():
            pass
        with self._translate_errors():
            return self._command.wait_for_exit_code(), self._errors

    def close(self) -> None:
        """Close the command's SSH channel. A lost connection is ignored."""
        with suppress(AccessError), self._translate_errors():
            self._command.close()


class SshShell:
    """An open login on one node. It does one thing at a time, but any thread may call `open` and `close`."""

    def __init__(self, node: str, route: Route, login: OpenLogin, credentials: Credentials, patience: SshTimeouts) -> None:
        self._node = node
        self._route = route
        self._login = login
        self._credentials = credentials
        self._timeouts = patience
        self._program: NodeProgram | None = None
        self._idle_commands: dict[tuple[str, bool], SshCommand] = {}
        """The commands of `exchange` that wait for their next line."""
        with self._translate_errors():
            self.host_key: HostKey = host_key_of(login.transport.get_remote_server_key())

    def talk(self, request: Mapping[str, object], blobs: Sequence[Blob] = ()) -> Generator[dict[str, Any], None, None]:
        """Send a request to the node program and yield its answers as they arrive, without `end`. The first request starts
        the program as root, and it stays open. The blobs follow the request.

        Raises AccessError if the connection, sudo or the program ends before.
        """
        program = self._ensure_program()
        was_refused = False
        is_complete = False
        try:
            with self._translate_errors():
                program.send_request(request, blobs)
                for answer in program.read_answers():
                    was_refused = was_refused or answer.get("kind") in FATAL_ANSWERS
                    yield answer
            is_complete = True
        finally:
            if was_refused or not is_complete:
                self._program = None
                program.close()

    def run(self, command: str, emit: Callable[[str], None], *, root: bool = False, timeout_s: float | None = None) -> int:
        """Run a shell command without input. `emit` receives each line of both outputs as it arrives. Returns the exit code,
        255 after a signal. Raises AccessError if the connection is lost, sudo refuses, or the command times out; the time
        that the user takes for a password does not count. It is a NotStartedError if the command is not known to have begun.

        With `root`, the command runs through sudo unless the login is root's, and the user may be asked for a password.
        """
        timeout_message = f"it took longer than {timeout_s} s: {command}"
        with self._translate_errors(timeout_message, NotStartedError):
            if root and self._route.user != ROOT:
                process, early_output = self._start_with_sudo(command)
            else:
                process, early_output = self._start_without_sudo(command)
        return self._finish_command(
            process, early_output, emit, None if timeout_s is None else time.monotonic() + timeout_s, timeout_message
        )

    def exchange(
        self, command: str, line: str, emit: Callable[[str], None], *, root: bool = False, timeout_s: float | None = None
    ) -> int:
        """Send a line to a command that answers each line with a JSON object, and pass its output to `emit`.

        The command is started as by `run`, and stays running for the next call. Returns 0 after the answer, or the command's
        exit code if it ends first. One process is kept for each pair of `command` and `root`.
        """
        timeout_message = f"no response within {timeout_s} s"
        by_sudo = root and self._route.user != ROOT
        process = self._idle_commands.pop((command, root), None)
        early_output = (b"", b"")
        with self._translate_errors(timeout_message):
            if process is None or not process.is_running:
                if by_sudo:
                    process, early_output = self._start_with_sudo(command, has_input=True)
                else:
                    process = self._start_command(command)
            process.write(f"{line}\n".encode())
        deadline_s = None if timeout_s is None else time.monotonic() + timeout_s
        try:
            for answer in self._read_lines(process, early_output, deadline_s, timeout_message, LONGEST_ANSWER_BYTES):
                emit(answer)
                if answer.startswith('{"'):
                    self._idle_commands[command, root] = process
                    return 0
            with self._translate_errors(timeout_message):
                return process.wait_for_exit_code(deadline_s)
        finally:
            if self._idle_commands.get((command, root)) is not process:
                process.close()

    def feed(self, command: str, pieces: Iterable[bytes], emit: Callable[[str], None]) -> int:
        """Run a shell line as root with `pieces` as its input, and return its exit code.

        Its output is passed to `emit` after the last piece. If the command ends early, the remaining pieces are not sent.
        There is no deadline. Raises AccessError if the connection is lost or sudo refuses.
        """
        with self._translate_errors():
            is_root = self._route.user == ROOT
            if is_root:
                process = self._start_command(command)
                early_output = (b"", b"")
            else:
                process, early_output = self._start_with_sudo(command, has_input=True)
        try:
            for piece in pieces:
                with self._translate_errors():
                    process.write(piece)
                if not process.is_running:
                    break
            with self._translate_errors():
                process.close_input()
        except BaseException:
            process.close()
            raise
        return self._finish_command(process, early_output, emit, None, "")

    def open(self, command: str, *, root: bool) -> OpenCommand:
        """Start a shell command beside whatever else runs on this login. Raises AccessError.

        With `root`, the command runs through sudo unless the login is root's, and the user may be asked for a password.
        """
        with self._translate_errors():
            if root and self._route.user != ROOT:
                return OpenCommand(*self._start_with_sudo(command, has_input=True), self._translate_errors)
            return OpenCommand(self._start_command(command), (b"", b""), self._translate_errors)

    @property
    def host(self) -> str:
        """The name or address at which the login has worked."""
        return self._route.host

    @property
    def is_open(self) -> bool:
        return bool(self._login.transport.is_active())

    def _finish_command(
        self,
        process: SshCommand,
        early_output: tuple[bytes, bytes],
        emit: Callable[[str], None],
        deadline_s: float | None,
        timeout_message: str,
    ) -> int:
        """Raises AccessError at `deadline_s`, a time of `time.monotonic`. `early_output` is the standard output and standard
        error that were read already; it comes first."""
        try:
            for line in self._read_lines(process, early_output, deadline_s, timeout_message, LONGEST_LINE_BYTES):
                emit(line)
            with self._translate_errors(timeout_message):
                return process.wait_for_exit_code(deadline_s)
        finally:
            process.close()

    def close(self) -> None:
        """Close the connection. Can be repeated."""
        self._login.ends.close()

    def _ensure_program(self) -> NodeProgram:
        if self._program is None or not self._program.is_running:
            with self._translate_errors():
                sudo = self._prepare_sudo() if self._route.user != ROOT else None
                command, (early_output, _) = self._start_and_wait(COMMAND, sudo, (READY, b""))
                self._program = NodeProgram(command, early_output)
        return self._program

    def _start_without_sudo(self, command: str) -> tuple[SshCommand, tuple[bytes, bytes]]:
        process = self._start_command(command)
        process.close_input()
        return process, (b"", b"")

    def _start_with_sudo(self, command: str, *, has_input: bool = False) -> tuple[SshCommand, tuple[bytes, bytes]]:
        """Start a shell command as root, and wait until sudo has let it run. Returns the command, and its standard output
        and standard error so far, without what sudo has printed.

        With `has_input`, the caller can write to the command; otherwise it reads /dev/null. The user may be asked for a
        password.
        """
        sudo = self._prepare_sudo()
        marker = f"PICLUSTER-BEGINS-{secrets.token_hex(8)}:"
        script = f"printf {marker}; printf {marker} >&2{'' if has_input else '; exec </dev/null'}\n{command}"
        return self._start_and_wait(("sh", "-c", script), sudo, (marker.encode(), marker.encode()))

    def _start_and_wait(
        self, words: Sequence[str], sudo: Sudo | None, markers: tuple[bytes, bytes]
    ) -> tuple[SshCommand, tuple[bytes, bytes]]:
        """Start a command, and wait until its two outputs contain their markers. Returns it with what follows each."""
        while True:
            command = self._start_command(join_words([*(sudo.command_prefix if sudo else ()), *words]))
            try:
                return command, wait_for_start(command, sudo, markers, self._timeouts.start_s)
            except BaseException as error:
                command.close()
                if not (isinstance(error, SudoError) and sudo and sudo.prepare_retry(command.error_tail)):
                    raise

    def _read_lines(
        self,
        command: SshCommand,
        early_output: tuple[bytes, bytes],
        deadline_s: float | None,
        timeout_message: str,
        longest_bytes: int,
    ) -> Iterator[str]:
        """Yield the lines of a command's standard output and standard error as they arrive, beginning with `early_output`.
        Raises AccessError at the deadline.

        `deadline_s` is a time of `time.monotonic`, or None for no limit. An unfinished line is yielded once it exceeds
        `longest_bytes`.
        """
        splitters = LineSplitter(longest_bytes), LineSplitter(longest_bytes)
        with self._translate_errors(timeout_message):
            for pieces in chain((early_output,), command.read_outputs(deadline_s)):
                for splitter, piece in zip(splitters, pieces, strict=True):
                    yield from map(_decode_line, splitter.feed(piece))
        yield from (_decode_line(rest) for splitter in splitters if (rest := splitter.take_rest()))

    def _start_command(self, line: str) -> SshCommand:
        return SshCommand(self._login.transport.open_session(), line)

    def _prepare_sudo(self) -> Sudo:
        """Return a new handler of sudo's password prompts, for one command of the login user."""
        return Sudo(self._route.user, self._node, self._credentials)

    @contextmanager
    def _translate_errors(self, timeout_message: str = "", kind: type[AccessError] = AccessError) -> Iterator[None]:
        """Turn connection errors and timeouts in the block into an AccessError with a message for the user."""
        try:
            yield
        except AccessError:
            raise
        except CommandTimeoutError as error:
            raise kind(timeout_message) from error
        except (paramiko.SSHException, EOFError, OSError) as error:
            raise kind(describe_session_failure(self._route, self._login.transport, error, self._timeouts)) from error


def _decode_line(line: bytes) -> str:
    return line.decode(errors="replace").removesuffix("\r")
