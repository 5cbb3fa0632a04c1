"""Starts a command whose output this program reads, and whose questions it answers.

The command has its own terminal (pty(7)), so that it can ask for a password. Windows has none for such a purpose: there it
asks through its output, and reads the answer from a pipe (`picluster.core.portable.console`).
"""

from __future__ import annotations

import os
import queue
import signal
import subprocess
import sys
import threading
import weakref
from collections.abc import Mapping, Sequence
from contextlib import suppress

from picluster.core.portable.console import ANSWERS_BY_PIPE, HIDDEN_MARK
from picluster.core.portable.processes import APART

CHUNK_BYTES = 65_536
LAST_OUTPUT_S = 1.0


class PipedChild:
    """A command that Ctrl-C on the real terminal does not reach."""

    def __init__(self, words: Sequence[str], environment: Mapping[str, str]) -> None:
        self.process = subprocess.Popen(
            words,
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env={**environment, ANSWERS_BY_PIPE: "1"},
            **APART,
        )
        self.is_secret = False
        """Whether the answer to its present question must not be shown."""
        self._chunks: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def heard(self) -> tuple[bytes, bytes]:
        """What is new in its output, and on its terminal."""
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
        if sys.platform == "win32":
            self.process.send_signal(signal.CTRL_BREAK_EVENT)
        else:
            self.process.send_signal(signal.SIGINT)

    def _read(self) -> None:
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
        """Like `PipedChild`, with a terminal."""

        def __init__(self, words: Sequence[str], environment: Mapping[str, str]) -> None:
            self._ours, self._theirs = os.openpty()
            for end in (self._ours, self._theirs):
                weakref.finalize(self, os.close, end)
            self.process = subprocess.Popen(
                [*AT_TERMINAL, os.ttyname(self._theirs), *words],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                env=environment,
                **APART,
            )
            assert self.process.stdout is not None
            self._output = self.process.stdout.fileno()
            for end in (self._output, self._ours):
                os.set_blocking(end, False)

        @property
        def is_secret(self) -> bool:
            return not termios.tcgetattr(self._theirs)[3] & termios.ECHO

        def heard(self) -> tuple[bytes, bytes]:
            return _waiting_at(self._output), _waiting_at(self._ours)

        def answer(self, line: bytes) -> None:
            os.write(self._ours, line)

        def interrupt(self) -> None:
            self.process.send_signal(signal.SIGINT)


def _waiting_at(descriptor: int) -> bytes:
    """The data that can be read without waiting."""
    heard = b""
    with suppress(OSError):
        while chunk := os.read(descriptor, CHUNK_BYTES):
            heard += chunk
    return heard
