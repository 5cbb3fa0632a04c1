"""Runs a command of picluster in its own process, for a program that continues meanwhile, such as the dashboard.

SSH connections and measurements would disturb the drawing in the same process, and the drawing would disturb them. The
command has its own terminal (pty(7)), where this program answers in place of the user: so it can ask for a password, and
Ctrl-C on the real terminal does not reach it. Its output goes through a pipe, and `TERM` is `dumb`, so that it prints plain
lines.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import termios
import time
import weakref
from collections.abc import Callable, Sequence
from contextlib import suppress

__all__ = ["Ask", "ChildCommand"]

Ask = Callable[[str, bool], str]
"""Asks the user; True: the answer must not be shown. Raises AccessError without an answer."""

PROGRAM = (sys.executable, "-m", "picluster.cli.main")
# The leader of a session without a terminal gets the first one that it opens (man 3 tcgetsid, man 2 open: O_NOCTTY).
AT_TERMINAL = ("sh", "-c", 'exec "$@" 0<>"$0"')
LOOK_S = 0.1


class ChildCommand:
    """Starts the command. All methods except `wait` return at once."""

    def __init__(self, words: Sequence[str], program: Sequence[str] = PROGRAM) -> None:
        """`words` are a command of picluster and its arguments."""
        self._ours, self._theirs = os.openpty()
        for end in (self._ours, self._theirs):
            weakref.finalize(self, os.close, end)
        self._process = subprocess.Popen(
            [*AT_TERMINAL, os.ttyname(self._theirs), *program, *words],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env={**os.environ, "PYTHONUNBUFFERED": "1", "PYTHONIOENCODING": "utf-8", "TERM": "dumb"},
            start_new_session=True,
        )
        assert self._process.stdout is not None
        self._output = self._process.stdout.fileno()
        for end in (self._output, self._ours):
            os.set_blocking(end, False)
        self._heard = self._asked = b""

    def said(self) -> Sequence[str]:
        """All lines of both outputs so far."""
        is_over = self.code is not None  # read before the output, so that its last lines are not missed
        self._listen()
        whole = self._heard if is_over else self._heard[: self._heard.rfind(b"\n") + 1]
        return whole.decode(errors="replace").splitlines()

    @property
    def question(self) -> str:
        """The question that it waits for, if any: an unfinished line that ends with a blank, on its terminal or at the end
        of its output."""
        if self.code is not None:
            return ""
        self._listen()
        lines = (heard.rpartition(b"\n")[2].decode(errors="replace") for heard in (self._asked, self._heard))
        return next((line for line in lines if line.strip() and line.endswith(" ")), "")

    @property
    def is_secret(self) -> bool:
        """Whether the answer must not be shown: then the command has disabled its terminal's echo."""
        return not termios.tcgetattr(self._theirs)[3] & termios.ECHO

    def answer(self, text: str) -> None:
        """Answer the present question."""
        self._asked, self._heard = b"", self._heard[: self._heard.rfind(b"\n") + 1]
        os.write(self._ours, f"{text}\n".encode())

    @property
    def code(self) -> int | None:
        """Its exit code; None while it runs."""
        return self._process.poll()

    def wait(self, tell: Callable[[str], None], ask: Ask) -> int:
        """Wait for its end, passing on all output; returns the exit code. From now on Ctrl-C is sent to the command."""
        told = 0
        while True:
            code, lines = self.code, self.said()
            for line in lines[told:]:
                tell(line)
            told = len(lines)
            if code is not None:
                return code
            try:
                if question := self.question:
                    self.answer(ask(question, self.is_secret))
                time.sleep(LOOK_S)
            except KeyboardInterrupt:
                self._process.send_signal(signal.SIGINT)

    def _listen(self) -> None:
        self._heard += _waiting_at(self._output)
        self._asked += _waiting_at(self._ours)


def _waiting_at(descriptor: int) -> bytes:
    """The data that can be read without waiting."""
    heard = b""
    with suppress(OSError):
        while chunk := os.read(descriptor, 65_536):
            heard += chunk
    return heard
