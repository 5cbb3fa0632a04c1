"""The connection to one node, on which several pieces run at once: `picluster.jobs.remote.runner` over OpenSSH.

OpenSSH's client encrypts without Python, so that large files are sent as fast as the network allows. It also notices a node
that has no power: it ends after `KEEPALIVE_COUNT` unanswered keepalives.
"""

from __future__ import annotations

import math
import os
import shutil
import stat
import tempfile
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.login_shell import MARK, mark_line
from picluster.core.model.vitals import JOB_FILES
from picluster.core.portable.processes import start, wait_for_exit
from picluster.jobs.file_names import local_path, may_be_written
from picluster.jobs.remote import command
from picluster.jobs.remote.runner import (
    ALIVE,
    CANCEL,
    CHUNK_BYTES,
    DATA,
    END,
    ERRORS,
    FILE,
    HELLO,
    OUTPUT,
    RUN,
    STATE,
    UNABLE,
    decode_file_header,
    encode_file_header,
    receive_message,
    send_message,
    write_all,
)

KEEPALIVE_COUNT = 3
KEEPALIVE_INTERVAL_S = 2
SSH_OPTIONS = (
    "BatchMode=yes",
    "ConnectTimeout=5",
    f"ServerAliveInterval={KEEPALIVE_INTERVAL_S}",
    f"ServerAliveCountMax={KEEPALIVE_COUNT}",
    "ControlPath=none",
    "ForwardAgent=no",
    "ForwardX11=no",
    "ClearAllForwardings=yes",
    "RequestTTY=no",
    "LogLevel=ERROR",
)
"""The options for OpenSSH's client (man 5 ssh_config)."""
CLEAN_UP_S = 5.0


class Results:
    """The result files of one piece. They wait in `staging`, a directory for them alone that is created when needed.
    `inputs` are the names of the files that were sent.
    """

    def __init__(self, staging: Path, working_dir: str, inputs: Sequence[str]) -> None:
        self._staging = staging
        self._working_dir = working_dir
        self._inputs = inputs
        self._files: list[tuple[Path, Path]] = []
        self._file: IO[bytes] | None = None
        self.problem = ""
        """The reason why the files cannot be kept, such as a full disk on this machine."""

    def receive_chunk(self, data: bytes, *, begins: bool) -> None:
        """Begin a result file from its header if `begins`, else append data to it. An error is stored in `problem`, and all
        later chunks are ignored."""
        if self.problem:
            return
        try:
            if begins:
                self._begin_file(*decode_file_header(data))
            elif self._file is not None:
                write_all(self._file.fileno(), data)
        except OSError as error:
            self.problem = f"cannot write results here: {error.strerror}"

    def finish_receiving(self) -> Mapping[str, tuple[int, int]]:
        """Close the last file, and return the size and time of each result by its final local path."""
        self._close_file()
        return {
            str(path): (status.st_size, status.st_mtime_ns) for staged, path in self._files for status in [staged.stat()]
        }

    def move_into_place(self) -> None:
        """Move all staged files to their final paths, replacing any files there, and remove the staging directory. Raises
        OSError."""
        for staged, path in self._files:
            path.parent.mkdir(parents=True, exist_ok=True)
            try:
                staged.replace(path)
            except OSError:  # another file system
                temporary_copy = path.with_name(f".{self._staging.name}.{path.name}")
                shutil.copy2(staged, temporary_copy)
                temporary_copy.replace(path)
        self.discard()

    def discard(self) -> None:
        self._close_file()
        shutil.rmtree(self._staging, ignore_errors=True)

    def _begin_file(self, mode: int, name: str) -> None:
        """Open a staging file for the next result, or set `problem` if the node may not write to that name."""
        self._close_file()
        path = local_path(name, self._working_dir) if may_be_written(name, self._inputs) else None
        if path is None:
            self.problem = f"the node returned a file outside of the job's directories: {name}"
            return
        self._staging.mkdir(parents=True, exist_ok=True)
        staged = self._staging / str(len(self._files))
        self._file = staged.open("wb", buffering=0)
        os.fchmod(self._file.fileno(), stat.S_IMODE(mode) | 0o600)
        self._files.append((staged, Path(path)))

    def _close_file(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None


class LostError(Exception):
    """The connection ended before the piece did."""


class UnreadableInputError(Exception):
    """A local file that a piece needs cannot be read."""


@frozen_dataclass
class CommandOutcome:
    """How a command ended."""

    code: int = 0
    run_s: float = 0.0
    late: bool = False
    """Whether the command was killed because it took too long."""
    problem: str = ""
    """The reason why the node could not run the command, or an empty string."""


@dataclass(slots=True)
class Attempt:
    """One attempt to run a piece on a node."""

    results: Results
    output: IO[bytes] = field(default_factory=lambda: tempfile.SpooledTemporaryFile(1 << 20))  # noqa: SIM115
    errors: IO[bytes] = field(default_factory=lambda: tempfile.SpooledTemporaryFile(1 << 20))  # noqa: SIM115
    end: CommandOutcome | None = None
    """How the command ended. It is None while the command runs, or if the node was lost."""
    ended: threading.Event = field(default_factory=threading.Event)

    def handle_message(self, kind: bytes, data: bytes) -> None:
        """Store one message of the node about this attempt: output, a part of a result file, or how the command ended."""
        if kind in (OUTPUT, ERRORS):
            (self.output if kind == OUTPUT else self.errors).write(data)
        elif kind == UNABLE:
            self.end = CommandOutcome(problem=data.decode(errors="replace"))
        elif kind == END:
            code, run_s, late = data.split()
            self.end = CommandOutcome(int(code), float(run_s), late == b"1")
        else:
            self.results.receive_chunk(data, begins=kind == FILE)


class Connection:
    """An SSH connection to the job runner on one node."""

    def __init__(
        self,
        ssh_command: Sequence[str],
        programs: Sequence[str],
        addresses: Mapping[str, str],
        on_state: Callable[[Mapping[str, Any]], None],
    ) -> None:
        """Log in by `ssh_command`, start the runner, and read its messages in a thread.

        The node looks for `programs`, and tells which of the floating `addresses` it holds. `on_state` receives its state,
        for the first time before `greeted` is set.
        """
        self._ssh_errors = tempfile.TemporaryFile()  # noqa: SIM115  closed with this object
        self._process = start(
            [*ssh_command, mark_line(command(programs, addresses, JOB_FILES))],
            fed=True,
            errors=self._ssh_errors,
            apart=True,
            buffered=False,
        )
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._input = self._process.stdin
        self._output = self._process.stdout
        self._on_state = on_state
        self._lock = threading.Lock()
        self._attempts: dict[int, Attempt] = {}
        self._attempt_count = 0
        self._protocol_error = ""
        """What was wrong with what the node has sent."""
        self.greeted = threading.Event()
        """The event that the node is ready or cannot be reached. In the second case `lost` is set too."""
        self.lost = threading.Event()
        threading.Thread(target=self._listen, daemon=True).start()

    @property
    def failure_reason(self) -> str:
        """The reason why the connection ended: SSH's last line of errors, a protocol error, or "no answer"."""
        self._ssh_errors.seek(0)
        lines = [line.strip() for line in self._ssh_errors.read().decode(errors="replace").splitlines() if line.strip()]
        return lines[-1] if lines else self._protocol_error or "no answer"

    def start_piece(
        self, attempt: Attempt, command: str, sequence: int, timeout_s: float | None, files: Iterable[tuple[str, Path]]
    ) -> int:
        """Send the files and start the command on the node, without waiting. Return its number on this connection.

        `attempt` receives the outcome. `sequence` is GNU parallel's number for the piece. Raises LostError or
        UnreadableInputError.
        """
        with self._lock:
            self._attempt_count += 1
            number = self._attempt_count
            self._attempts[number] = attempt
        if self.lost.is_set():
            raise LostError
        for name, path in files:
            try:
                self._send_file(number, name, path)
            except OSError as error:
                del self._attempts[number]
                self._send(number, RUN, b"0 inf true")  # the node removes a piece's folder only after a command
                raise UnreadableInputError(f"cannot read {path}: {error.strerror}") from error
        self._send(number, RUN, os.fsencode(f"{sequence} {math.inf if timeout_s is None else timeout_s} {command}"))
        return number

    def cancel(self, number: int) -> None:
        """Ask the node to kill the piece with this number. A lost connection is ignored."""
        with suppress(LostError):
            self._send(number, CANCEL)

    def close(self) -> None:
        """Close the connection, which ends all commands on the node, and wait until SSH has ended. SSH is killed after
        `CLEAN_UP_S`, or at once if the node has not greeted yet."""
        if not self.greeted.is_set():
            self._process.kill()
        with suppress(OSError):
            self._input.close()
        if not wait_for_exit(self._process, CLEAN_UP_S):
            self._process.kill()
            self._process.wait()

    def _send_file(self, number: int, name: str, path: Path) -> None:
        """Send a local file, or create a directory, under `name` in the folder of the piece with this number."""
        if path.is_dir():
            self._send(number, FILE, encode_file_header(stat.S_IFDIR, name))
            return
        with path.open("rb", buffering=0) as file:
            self._send(number, FILE, encode_file_header(os.fstat(file.fileno()).st_mode, name))
            while data := file.read(CHUNK_BYTES):
                self._send(number, DATA, data)

    def _send(self, number: int, kind: bytes, data: bytes = b"") -> None:
        """Send one message to the node from any thread. Raises LostError if the connection has ended. `number` is that of
        the attempt on this connection (0 for none), and `kind` is the message's type, such as RUN."""
        try:
            with self._lock:
                send_message(self._input.fileno(), number, kind, data)
        except (OSError, ValueError) as error:  # ValueError: it was closed
            raise LostError from error

    def _listen(self) -> None:
        """Handle the node's messages until the connection ends, then mark it as lost and wake all waiting attempts."""
        try:
            with open(self._output.fileno(), "rb", closefd=False) as stream:
                for line in stream:  # the login shell's greeting
                    if line.endswith(MARK):
                        break
                while True:
                    self._handle_message(*receive_message(stream))
        except EOFError as error:
            self._protocol_error = str(error)
        except OSError:
            pass
        self.lost.set()
        self.greeted.set()
        for attempt in list(self._attempts.values()):
            attempt.ended.set()

    def _handle_message(self, number: int, kind: bytes, data: bytes) -> None:
        """Pass on one message of the node: its state, which is answered by ALIVE, or news for an attempt."""
        if kind in (HELLO, STATE):
            self._on_state(parse_node_state(data))
            self.greeted.set()
            with suppress(LostError):
                self._send(0, ALIVE)
        elif (attempt := self._attempts.get(number)) is not None:
            attempt.handle_message(kind, data)
            if attempt.end is not None:
                attempt.ended.set()
                del self._attempts[number]


def parse_node_state(data: bytes) -> dict[str, Any]:
    """Parse what a node reports about itself: everything in HELLO, and only temperature and addresses in STATE."""
    fields: dict[str, list[str]] = {"holds": [], "missing": []}
    for line in os.fsdecode(data).split("\0"):
        name, _, value = line.partition("=")
        fields.setdefault(name, []).append(value)
    state: dict[str, Any] = {"holds": fields["holds"]}
    if "temperature" in fields:
        state["temperature_c"] = int(fields["temperature"][0]) / 1000
    if "cores" in fields:
        state |= {"cores": int(fields["cores"][0]), "model": fields.get("model", [""])[0], "missing": fields["missing"]}
    return state
