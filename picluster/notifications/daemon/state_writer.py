"""Writes the notifier's state in a thread. A busy card can take seconds, and the other nodes would take the notifier for
dead."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Generic, TypeVar

State = TypeVar("State")
RETRY_S = 10.0


class StateWriter(Generic[State]):
    """Writes the latest state in the background. A failure on a full or broken card is logged once, and the write is
    retried."""

    def __init__(self, write: Callable[[State], None], log: Callable[[str], None], retry_s: float = RETRY_S) -> None:
        """Start the writing thread."""
        self._write = write
        self._log = log
        self._retry_s = retry_s
        self._changed = threading.Condition()
        self._waiting: State | None = None
        self._closed = False
        self._thread = threading.Thread(target=self._write_until_closed, daemon=True)
        self._thread.start()

    def put(self, state: State) -> None:
        """Hand a state to the writing thread, replacing any state that is not written yet."""
        with self._changed:
            self._waiting = state
            self._changed.notify()

    def close(self) -> None:
        """Stop the writing thread, and wait for its last attempt to write the pending state."""
        with self._changed:
            self._closed = True
            self._changed.notify()
        self._thread.join()

    def _write_until_closed(self) -> None:
        """Write each pending state until `close` is called, and pause before retrying a failed write."""
        failed = False
        is_last = False
        while not is_last:
            with self._changed:
                if failed:
                    self._changed.wait_for(lambda: self._closed, self._retry_s)
                self._changed.wait_for(lambda: self._closed or self._waiting is not None)
                state = self._waiting
                is_last = self._closed
            if state is not None:
                failed = not self._try_write(state, is_logged=failed)

    def _try_write(self, state: State, *, is_logged: bool) -> bool:
        """Write the state, and return whether that succeeded. A failure is logged unless `is_logged` is set."""
        try:
            self._write(state)
        except OSError as error:
            if not is_logged:
                self._log(f"cannot save its state ({error}). Queued messages survive a reboot only on other nodes")
            return False
        with self._changed:
            if self._waiting is state:
                self._waiting = None
        return True
