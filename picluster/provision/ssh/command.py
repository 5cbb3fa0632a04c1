"""Runs one command on a node, such as the node program, with its input, outputs and exit code, and with sudo if needed.

sudo reads the password from its standard input, and announces that by a random prompt for this one command
(`sudo -S -p PROMPT`, man 8 sudo; sudo-rs puts it in brackets). So a password is sent only while sudo waits for it: never to
the command itself, and never as part of a command line.
"""

from __future__ import annotations

import json
import secrets
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

import paramiko

from picluster.core.login_shell import GreetingFilter, mark_line
from picluster.errors import AccessError, NotStartedError, SudoError
from picluster.provision.remote import RequestEncoder, payload
from picluster.provision.ssh.credentials import Credentials, Password, PasswordAttempts
from picluster.provision.steps import Blob

CHUNK_BYTES = 65_536
TAIL_BYTES = 4_096
COMMAND_NOT_FOUND = 127
KILLED = 255
"""The exit code of a command that was killed by a signal, as in OpenSSH."""
LONGEST_ANSWER_BYTES = 64 * 1024 * 1024
LONGEST_LINE_BYTES = 64 * 1024
PAYLOAD_LOCK = threading.Lock()
"""The lock that keeps each node's thread from packing the program before the first thread has cached it."""


class CommandTimeoutError(Exception):
    """The command timed out."""


class _OutputSignal:
    """Wakes a reader when either of a channel's buffers receives data or is closed.

    `Channel.fileno()` would do this with a pipe. But paramiko's thread can write to that pipe while `Channel.close()` closes
    it, which drops the whole connection.
    """

    def __init__(self, channel: paramiko.Channel) -> None:
        self.arrived = threading.Event()
        channel.in_buffer.set_event(self)
        channel.in_stderr_buffer.set_event(self)

    def set(self) -> None:
        self.arrived.set()

    def clear(self) -> None:
        """Ignore that one buffer is empty, since the other may not be. The reader clears `arrived` itself."""


class SshCommand:
    """A command that runs on its own SSH channel. Its methods raise EOFError if the connection breaks; paramiko adds
    SSHException and OSError."""

    def __init__(self, channel: paramiko.Channel, line: str) -> None:
        """Start the shell line on the channel. What the login shell prints before it is dropped from both outputs."""
        self._channel = channel
        self._arrived = _OutputSignal(channel).arrived
        channel.exec_command(mark_line(line, errors_too=True))
        self._greetings = GreetingFilter(), GreetingFilter()
        self._errors = bytearray()

    def read_outputs(self, deadline_s: float | None = None) -> Iterator[tuple[bytes, bytes]]:
        """Yield pairs of new bytes from the command's standard output and standard error, until both are closed. Raises
        `CommandTimeoutError` after `deadline_s` (`time.monotonic`), and EOFError if the channel closes before the output has
        ended."""
        while _seconds_until(deadline_s) != 0:
            self._arrived.clear()
            is_closed = self._channel.eof_received or self._channel.closed  # read before the data: nothing comes after it
            output = self._channel.recv(CHUNK_BYTES) if self._channel.recv_ready() else b""
            errors = self._channel.recv_stderr(CHUNK_BYTES) if self._channel.recv_stderr_ready() else b""
            if output or errors:
                yield from self._record_outputs(self._greetings[0].feed(output), self._greetings[1].feed(errors))
            elif is_closed:
                yield from self._record_outputs(self._greetings[0].take_unmarked(), self._greetings[1].take_unmarked())
                if not self._channel.eof_received:
                    raise EOFError
                return
            else:
                self._arrived.wait(_seconds_until(deadline_s))
        raise CommandTimeoutError

    def _record_outputs(self, output: bytes, errors: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Keep the end of the errors, and yield the pair unless it is empty."""
        self._errors = (self._errors + errors)[-TAIL_BYTES:]
        if output or errors:
            yield output, errors

    def write(self, data: bytes) -> None:
        """Write to the command's standard input, and wait until it reads. If the command ends meanwhile, that shows when its
        output is read."""
        with suppress(OSError):
            for start in range(0, len(data), CHUNK_BYTES):
                self._channel.sendall(data[start : start + CHUNK_BYTES])

    def close_input(self) -> None:
        self._channel.shutdown_write()

    def wait_for_exit_code(self, deadline_s: float | None = None) -> int:
        """Wait for the exit code of a command that has closed its outputs, and return it, or 255 if it has none. Raises
        `CommandTimeoutError` after the deadline, and EOFError if the connection ends without a code.

        `deadline_s` is a time of `time.monotonic`, or None for no limit.
        """
        if not self._channel.status_event.wait(_seconds_until(deadline_s)):
            raise CommandTimeoutError
        if self._channel.exit_status >= 0:
            return self._channel.exit_status
        if self._channel.get_transport().has_ended():
            raise EOFError
        return KILLED

    @property
    def is_running(self) -> bool:
        """Whether the command seems to run, since its channel and its output are still open."""
        return not (self._channel.closed or self._channel.eof_received)

    @property
    def has_ended(self) -> bool:
        """Whether the command's exit status has arrived, or its channel is closed."""
        return bool(self._channel.exit_status_ready())

    @property
    def error_tail(self) -> str:
        """The last few kilobytes of the command's standard error, as text."""
        return self._errors.decode(errors="replace").strip()

    def close(self) -> None:
        self._channel.close()


def _seconds_until(deadline_s: float | None) -> float | None:
    """`deadline_s` is a time of `time.monotonic`, or None for no limit."""
    return None if deadline_s is None else max(0.0, deadline_s - time.monotonic())


class Sudo:
    """Answers the password prompts of sudo for one command."""

    def __init__(self, user: str, node: str, credentials: Credentials) -> None:
        self._account_label = f"{user} on {node}"
        self._node = node
        self._credentials = credentials
        self._prompt = f"PICLUSTER-SUDO-PROMPT-{secrets.token_hex(8)}:"
        self._passwords = PasswordAttempts(credentials, self._account_label, for_sudo=True)
        self._error_output = b""

    @property
    def command_prefix(self) -> tuple[str, ...]:
        """The arguments that run a command by sudo, with our prompt and with the password read from standard input."""
        return ("sudo", "-S", "-p", self._prompt)

    def answer_prompts(self, errors: bytes, write: Callable[[bytes], None]) -> bool:
        """Look for sudo's prompt in new error output, and `write` a password for it. Returns whether there was a prompt.
        Raises SudoError after too many wrong passwords, or if the user gives none. A prompt may arrive in pieces. The user
        is asked when no untried password is known."""
        self._error_output += errors
        has_prompt = self._prompt.encode() in self._error_output
        while self._prompt.encode() in self._error_output:
            self._error_output = self._error_output.partition(self._prompt.encode())[2]
            self._passwords.record_refusal()
            if self._passwords.are_used_up:
                raise SudoError(self.wrong_password_message)
            write(self._get_password().reveal().encode() + b"\n")
        return has_prompt

    def _get_password(self) -> Password:
        try:
            return self._passwords.choose()
        except AccessError as error:
            reason = str(error).partition(":")[0]  # the rest repeats the question
            raise SudoError(
                f"sudo needs the password of {self._account_label}, but {reason}. Run this in a terminal. "
                "For scripts, set sudo_password = false in [access] and run picluster up"
            ) from error

    def record_success(self) -> None:
        """Record that sudo has accepted the last password, if it asked for one, and that this node needs a password."""
        if self._passwords.current:
            self._passwords.record_success()
            self._credentials.sudo_asked.add(self._node)

    def prepare_retry(self, error_output: str) -> bool:
        """Return whether sudo has given up while the user has attempts left, since it counts guessed passwords too."""
        if self._passwords.current is None or "incorrect" not in error_output:
            return False
        self._passwords.record_refusal()
        return not self._passwords.are_used_up

    def explain_failure(self, code: int, error_output: str) -> str:
        message = error_output.replace(self._prompt, "").strip()
        if "incorrect" in message:
            return self.wrong_password_message
        if code == COMMAND_NOT_FOUND:
            return f"sudo is missing; log in as root, or install it: {message}"
        return f"sudo refused {self._account_label} (exit code {code}): {message or 'no message'}"

    @property
    def wrong_password_message(self) -> str:
        return f"sudo rejected the password for {self._account_label}"


def wait_for_start(
    command: SshCommand, sudo: Sudo | None, markers: tuple[bytes, bytes], timeout_s: float
) -> tuple[bytes, bytes]:
    """Wait until the command has started, and answer sudo's password prompts meanwhile.

    It has started when its standard output and standard error contain their `markers`, one of which may be empty. Returns
    what follows each marker. Raises NotStartedError if the command does not start.
    """
    outputs = (b"", b"")
    deadline_s = time.monotonic() + timeout_s
    while not all(marker in text for marker, text in zip(markers, outputs, strict=True)):
        try:
            piece = next(command.read_outputs(deadline_s), None)
        except CommandTimeoutError as error:
            raise NotStartedError(
                f"the command did not start within {timeout_s:g} s: {command.error_tail or 'no output'}"
            ) from error
        if piece is None:
            raise (SudoError if sudo else NotStartedError)(_explain_failed_start(command, sudo))
        outputs = outputs[0] + piece[0], outputs[1] + piece[1]
        if sudo and sudo.answer_prompts(piece[1], command.write):
            deadline_s = time.monotonic() + timeout_s  # the user may have typed a password
    if sudo:
        sudo.record_success()
    output, errors = (text.partition(marker)[2] if marker else b"" for marker, text in zip(markers, outputs, strict=True))
    return output, errors


def _explain_failed_start(command: SshCommand, sudo: Sudo | None) -> str:
    try:
        code = command.wait_for_exit_code(time.monotonic() + 1.0)
    except CommandTimeoutError:
        code = KILLED
    error_output = command.error_tail
    if "python3" in error_output and "not found" in error_output:
        return "python3 is missing; picluster needs it on every node: apt install python3"
    return (
        sudo.explain_failure(code, error_output)
        if sudo
        else f"the command did not start (exit code {code}): {error_output or 'no message'}"
    )


class LineSplitter:
    """Splits pieces of data into lines."""

    def __init__(self, longest_bytes: int) -> None:
        self._longest_bytes = longest_bytes
        self._rest = b""

    def feed(self, piece: bytes) -> Iterator[bytes]:
        """Add a piece of data, and yield the lines that are complete now, without line ends. A line over the limit is
        split."""
        *lines, rest = (self._rest + piece).split(b"\n")
        self._rest = rest
        yield from lines
        if len(self._rest) > self._longest_bytes:
            yield self.take_rest()

    def take_rest(self) -> bytes:
        """Return the data after the last line end, and empty the buffer."""
        rest = self._rest
        self._rest = b""
        return rest


class NodeProgram:
    """The node program after its start. It answers one request after another (`picluster.provision.remote`)."""

    def __init__(self, command: SshCommand, early_output: bytes) -> None:
        """Send the program's modules to the Python that `command` has started. `early_output` is what has been read from it
        since its ready line."""
        self._command = command
        self._encoder = RequestEncoder()
        self._splitter = LineSplitter(LONGEST_ANSWER_BYTES)
        self._unread_lines = list(self._splitter.feed(early_output))
        with PAYLOAD_LOCK:
            modules = payload()
        command.write(b"%d\n" % len(modules) + modules)

    @property
    def is_running(self) -> bool:
        """Whether the program still seems to run on the node."""
        return self._command.is_running

    def send_request(self, request: Mapping[str, object], blobs: Sequence[Blob]) -> None:
        """Send a request to the program, and then its blobs. If the program ends meanwhile, that shows when the answers are
        read."""
        with PAYLOAD_LOCK:
            line = self._encoder.encode(request)
        self._command.write(line)
        for blob in blobs:
            for piece in blob.pieces():
                self._command.write(piece)

    def read_answers(self) -> Iterator[dict[str, Any]]:
        """Yield the program's answers to the current request, up to and without `end`. Raises AccessError if the program
        ends earlier."""
        for line in self._read_lines():
            answer = _parse_json_line(line)
            if answer.get("kind") == "end":
                return
            if answer:
                yield answer
        code = self._command.wait_for_exit_code()
        error_output = self._command.error_tail
        raise AccessError(f"the program on the node exited early (exit code {code}): {error_output or 'no message'}")

    def close(self) -> None:
        self._command.close()

    def _read_lines(self) -> Iterator[bytes]:
        """Yield the lines of the program's standard output, beginning with those that were received but not yet read."""
        while self._unread_lines:
            yield self._unread_lines.pop(0)
        for output, _ in self._command.read_outputs():
            self._unread_lines += self._splitter.feed(output)
            while self._unread_lines:
                yield self._unread_lines.pop(0)


def _parse_json_line(line: bytes) -> dict[str, Any]:
    """Return the JSON object on a line, or an empty one if the line has none, since other programs may print text first."""
    try:
        message = json.loads(line)
    except ValueError:
        return {}
    return message if isinstance(message, dict) else {}
