"""Writes to standard error for a loop that may not wait. The journal stops reading while its card pauses."""

from __future__ import annotations

import os
import threading
from queue import SimpleQueue
from typing import TextIO

MAX_QUEUED_LINES = 10_000
CLOSE_TIMEOUT_S = 1.0


class LineWriter:
    """A thread writes the lines in their order. If too many are waiting, new ones are dropped and counted."""

    def __init__(self, stream: TextIO | None = None) -> None:
        # Not sys.stderr itself: Python flushes that at its end, and would wait for the lock that a blocked write holds.
        self._stream = stream or os.fdopen(2, "w", encoding="utf-8", errors="backslashreplace", closefd=False)
        self._queue: SimpleQueue[str | threading.Event | None] = SimpleQueue()
        self._dropped = 0
        self._pid = os.getpid()
        self._thread = threading.Thread(target=self._write_queued_lines, name="journal", daemon=True)
        self._thread.start()

    def write(self, line: str) -> None:
        """Queue a line without blocking, or drop it if the queue is full. A forked child writes directly."""
        if os.getpid() != self._pid:  # a forked child lacks the thread, and may wait
            os.write(self._stream.fileno(), f"{line}\n".encode(errors="backslashreplace"))
        elif self._queue.qsize() >= MAX_QUEUED_LINES:
            self._dropped += 1
        else:
            if self._dropped:
                self._queue.put(f"{self._dropped} lines were dropped here because the log was blocked for too long")
                self._dropped = 0
            self._queue.put(line)

    def flush(self, timeout_s: float) -> None:
        written = threading.Event()
        self._queue.put(written)
        written.wait(timeout_s)

    def close(self) -> None:
        """End the thread, and wait up to a second for the queued lines: a blocked reader must not keep a daemon from
        ending."""
        self._queue.put(None)
        self._thread.join(CLOSE_TIMEOUT_S)

    def _write_queued_lines(self) -> None:
        """Write lines from the queue until the writer or its stream is closed. This runs in its own thread."""
        while (line := self._queue.get()) is not None:
            if isinstance(line, threading.Event):
                line.set()
                continue
            try:
                print(line, file=self._stream, flush=True)
            except (BrokenPipeError, ValueError):
                return  # the reader has closed the stream
            except OSError:
                continue  # such as a full disk, which may have room for the next line
