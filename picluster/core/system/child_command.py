"""Runs a command of picluster in its own process, for a program that continues meanwhile, such as the dashboard.

SSH connections and measurements would disturb the drawing in the same process, and the drawing would disturb them. This
program answers its questions in place of the user, and Ctrl-C on the real terminal does not reach it. `TERM` is `dumb`, so
that it prints plain lines.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Sequence

from picluster.core.portable.children import Child, PipedChild

Ask = Callable[[str, bool], str]
"""Asks the user; True: the answer must not be shown. Raises AccessError without an answer."""

POLL_INTERVAL_S = 0.1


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
        """Send the command Ctrl-C."""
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
