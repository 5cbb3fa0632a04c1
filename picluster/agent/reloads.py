"""Reads the agent's configuration again, in a thread: `up` asks for that just when it has made the card busy."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from queue import SimpleQueue

from picluster.agent.configuration import AgentConfiguration
from picluster.errors import PiclusterError

ReloadCallback = Callable[[str], object]
"""A function that is called with the reason why the configuration was refused, or with an empty string."""
AWAITED_S = 1.0


class Reloads:
    """Reads the configuration in a thread. `turn` applies it and runs the callbacks, in the agent's own thread."""

    def __init__(self, read: Callable[[], AgentConfiguration], apply: Callable[[AgentConfiguration], None]) -> None:
        self._read = read
        self._apply = apply
        self._next_callbacks: list[ReloadCallback] = []
        """The callbacks that need another reading, since the files may have changed after the present one began."""
        self._current_callbacks: list[ReloadCallback] = []
        self._results: SimpleQueue[AgentConfiguration | Exception] = SimpleQueue()
        self._began_s = 0.0
        self.last_refusal = ""
        """Why the last reload was refused; empty if it was not."""

    def request_reload(self, callback: ReloadCallback) -> None:
        """Queue a reload. The callback later gets the reason for a refusal, or an empty string after a success."""
        self._next_callbacks.append(callback)

    @property
    def is_awaited(self) -> bool:
        """Whether a reload has just begun, so that other requests should wait for it. They do not wait for a slow card."""
        return bool(self._current_callbacks) and time.monotonic() < self._began_s + AWAITED_S

    def turn(self) -> None:
        """Apply a configuration that has been read and run its callbacks; then start a reading thread if a reload is queued.

        Each callback runs once, with the reason for a refusal or an empty string. Queued reloads wait for a running one, and
        then share one reading.
        """
        if not self._results.empty():
            self.last_refusal = self._apply_result(self._results.get())
            while self._current_callbacks:
                self._current_callbacks.pop(0)(self.last_refusal)
        if self._next_callbacks and not self._current_callbacks:
            self._current_callbacks = self._next_callbacks
            self._next_callbacks = []
            self._began_s = time.monotonic()
            threading.Thread(target=self._read_in_thread, name="reload", daemon=True).start()

    def _read_in_thread(self) -> None:
        """Read the configuration, and put it or the exception into the queue of results."""
        try:
            self._results.put(self._read())
        except Exception as error:
            self._results.put(error)

    def _apply_result(self, result: AgentConfiguration | Exception) -> str:
        """Apply a configuration that was read. Returns the error of reading or applying it, or an empty string."""
        try:
            if isinstance(result, Exception):
                raise result
            self._apply(result)
        except (ValueError, OSError, PiclusterError) as error:
            return str(error)
        return ""
