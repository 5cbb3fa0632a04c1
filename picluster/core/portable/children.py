"""Starts a command whose output this program reads, and whose questions it answers.

The command has its own terminal (pty(7)), so that it can ask for a password. Windows has none for such a purpose: there it
asks through its output, and reads the answer from a pipe (`picluster.core.portable.console`).

The dashboard runs commands of picluster in this way. In one process, SSH connections and measurements would disturb the
drawing, and the drawing would disturb them. Ctrl-C on the real terminal does not reach the command. `TERM` is `dumb`, so
that it prints plain lines.
"""

from __future__ import annotations

import os
import queue
import signal
import subprocess
import sys
import threading
import time
import weakref
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from picluster.core.portable.console import ANSWERS_BY_PIPE, HIDDEN_MARK
from picluster.core.portable.processes import OWN_PROCESS_GROUP

CHUNK_BYTES = 65_536
LAST_OUTPUT_S = 1.0
Ask = Callable[[str, bool], str]
"""Asks the user; True: the answer must not be shown. Raises AccessError without an answer."""

POLL_INTERVAL_S = 0.1


class PipedChild:
    """A command that Ctrl-C on the real terminal does not reach."""

    def __init__(self, command: Sequence[str], environment: Mapping[str, str]) -> None:
        """Start the command with pipes, and a thread that collects its output."""
        self.process = subprocess.Popen(
            command,
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env={**environment, ANSWERS_BY_PIPE: "1"},
            **OWN_PROCESS_GROUP,
        )
        self.is_secret = False
        """Whether the answer to its present question must not be shown."""
        self._chunks: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._reader = threading.Thread(target=self._collect_output, daemon=True)
        self._reader.start()

    def read_output(self) -> tuple[bytes, bytes]:
        """Return the command's new output, and empty bytes for the terminal that it lacks. Set `is_secret` if it asks for a
        secret."""
        if self.process.poll() is not None:
            self._reader.join(LAST_OUTPUT_S)
        output = b"".join(self._chunks.get() for _ in range(self._chunks.qsize()))
        self.is_secret |= HIDDEN_MARK.encode() in output
        return output.replace(HIDDEN_MARK.encode(), b""), b""

    def answer(self, line: bytes) -> None:
        assert self.process.stdin is not None
        self.is_secret = False
        with suppress(OSError):  # it has ended, which its exit code tells
            self.process.stdin.write(line)

    def interrupt(self) -> None:
        """Send the command the equivalent of Ctrl-C."""
        if sys.platform == "win32":
            self.process.send_signal(signal.CTRL_BREAK_EVENT)
        else:
            self.process.send_signal(signal.SIGINT)

    def _collect_output(self) -> None:
        """Put the command's output into the queue until the pipe closes. This runs in its own thread."""
        assert self.process.stdout is not None
        with self.process.stdout as output:
            while chunk := output.read(CHUNK_BYTES):
                self._chunks.put(chunk)


if sys.platform == "win32":
    Child = PipedChild
else:
    import termios

    # The leader of a session without a terminal gets the first one that it opens (man 3 tcgetsid, man 2 open: O_NOCTTY).
    AT_TERMINAL = ("sh", "-c", 'exec "$@" 0<>"$0"')

    class Child:
        """A command with its own pseudo-terminal, which Ctrl-C on the real terminal does not reach."""

        def __init__(self, command: Sequence[str], environment: Mapping[str, str]) -> None:
            """Start the command with its own pseudo-terminal as input, and a pipe for its output."""
            self._parent_end, self._child_end = os.openpty()
            for end in (self._parent_end, self._child_end):
                weakref.finalize(self, os.close, end)
            self.process = subprocess.Popen(
                [*AT_TERMINAL, os.ttyname(self._child_end), *command],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                env=environment,
                **OWN_PROCESS_GROUP,
            )
            assert self.process.stdout is not None
            self._output = self.process.stdout.fileno()
            for end in (self._output, self._parent_end):
                os.set_blocking(end, False)

        @property
        def is_secret(self) -> bool:
            """Whether the command has turned its terminal's echo off, as it does to ask for a password."""
            return not termios.tcgetattr(self._child_end)[3] & termios.ECHO

        def read_output(self) -> tuple[bytes, bytes]:
            """Return what the command has newly written to its output, and to its terminal."""
            return _read_available(self._output), _read_available(self._parent_end)

        def answer(self, line: bytes) -> None:
            """Type the answer to the command's question into its terminal."""
            os.write(self._parent_end, line)

        def interrupt(self) -> None:
            self.process.send_signal(signal.SIGINT)


def _read_available(descriptor: int) -> bytes:
    """Read all data that the descriptor has now, without waiting."""
    received = b""
    with suppress(OSError):
        while chunk := os.read(descriptor, CHUNK_BYTES):
            received += chunk
    return received


class ChildCommand:
    """Starts the command. All methods except `wait` return at once."""

    def __init__(self, arguments: Sequence[str], program: Sequence[str], kind: type[Child | PipedChild] = Child) -> None:
        """Start the program with these arguments, as a child whose output is plain and unbuffered."""
        environment = {**os.environ, "PYTHONUNBUFFERED": "1", "PYTHONIOENCODING": "utf-8", "TERM": "dumb"}
        self._child = kind([*program, *arguments], environment)
        self._output = b""
        self._terminal_output = b""

    def output_lines(self) -> Sequence[str]:
        """Return all complete lines that the command has printed so far, on standard output and standard error."""
        has_ended = self.code is not None  # read before the output, so that its last lines are not missed
        self._collect_output()
        complete_output = self._output if has_ended else self._output[: self._output.rfind(b"\n") + 1]
        return complete_output.decode(errors="replace").splitlines()

    @property
    def question(self) -> str:
        """The question that the command waits on, or "". That is an unfinished line that ends with a blank, on its terminal
        or at the end of its output."""
        if self.code is not None:
            return ""
        self._collect_output()
        lines = (output.rpartition(b"\n")[2].decode(errors="replace") for output in (self._terminal_output, self._output))
        return next((line for line in lines if line.strip() and line.endswith(" ")), "")

    @property
    def is_secret(self) -> bool:
        """Whether the answer must not be shown."""
        return self._child.is_secret

    def answer(self, text: str) -> None:
        """Answer the present question, and forget its text, so that it is no longer open."""
        self._terminal_output = b""
        self._output = self._output[: self._output.rfind(b"\n") + 1]
        self._child.answer(f"{text}\n".encode())

    @property
    def code(self) -> int | None:
        """The command's exit code, or None while it runs."""
        return self._child.process.poll()

    def interrupt(self) -> None:
        self._child.interrupt()

    def wait(self, emit: Callable[[str], None], ask: Ask) -> int:
        """Wait for the command's end and return its exit code. Pass its output to `emit`, its questions to `ask`, and Ctrl-C
        to the command."""
        emitted_count = 0
        while True:
            code = self.code
            lines = self.output_lines()
            for line in lines[emitted_count:]:
                emit(line)
            emitted_count = len(lines)
            if code is not None:
                return code
            try:
                if question := self.question:
                    self.answer(ask(question, self.is_secret))
                time.sleep(POLL_INTERVAL_S)
            except KeyboardInterrupt:
                self.interrupt()

    def _collect_output(self) -> None:
        output, terminal = self._child.read_output()
        self._output += output
        self._terminal_output += terminal
