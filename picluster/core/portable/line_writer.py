"""Writes to standard error for a loop that may not wait. The journal stops reading while its card pauses."""

from __future__ import annotations

import os
import threading
from queue import SimpleQueue
from typing import TextIO

MOST_WAITING = 10_000
CLOSING_S = 1.0


class LineWriter:
    """A thread writes the lines in their order. If too many are waiting, new ones are dropped and counted."""

    def __init__(self, stream: TextIO | None = None) -> None:
        # Not sys.stderr itself: Python flushes that at its end, and would wait for the lock that a blocked write holds.
        self._stream = stream or os.fdopen(2, "w", encoding="utf-8", errors="backslashreplace", closefd=False)
        self._waiting: SimpleQueue[str | threading.Event | None] = SimpleQueue()
        self._dropped = 0
        self._process = os.getpid()
        self._thread = threading.Thread(target=self._work, name="journal", daemon=True)
        self._thread.start()

    def write(self, line: str) -> None:
        if os.getpid() != self._process:  # a forked child lacks the thread, and may wait
            os.write(self._stream.fileno(), f"{line}\n".encode(errors="backslashreplace"))
        elif self._waiting.qsize() >= MOST_WAITING:
            self._dropped += 1
        else:
            if self._dropped:
                self._waiting.put(f"{self._dropped} lines are missing here, since the log took none for too long")
                self._dropped = 0
            self._waiting.put(line)

    def flush(self, timeout_s: float) -> None:
        """Returns when all is written, or after so long."""
        written = threading.Event()
        self._waiting.put(written)
        written.wait(timeout_s)

    def close(self) -> None:
        """Returns when all is written, or after a second: a blocked reader must not keep a daemon from ending."""
        self._waiting.put(None)
        self._thread.join(CLOSING_S)

    def _work(self) -> None:
        while (line := self._waiting.get()) is not None:
            if isinstance(line, threading.Event):
                line.set()
                continue
            try:
                print(line, file=self._stream, flush=True)
            except (BrokenPipeError, ValueError):
                return  # the reader has closed the stream
            except OSError:
                continue  # such as a full disk, which may have room for the next line
