"""Reads the agent's configuration again, in a thread: `up` asks for that just when it has made the card busy."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from queue import SimpleQueue

from picluster.agent.configuration import AgentConfiguration
from picluster.errors import PiclusterError

Done = Callable[[str], object]
"""Is told why the configuration was refused, or an empty text."""
AWAITED_S = 1.0


class Reloads:
    """`apply` and each `Done` are called by `turn`."""

    def __init__(self, read: Callable[[], AgentConfiguration], apply: Callable[[AgentConfiguration], None]) -> None:
        self._read = read
        self._apply = apply
        self._waiting: list[Done] = []
        """They need a reading of their own, since the files may have changed after the present one began."""
        self._reading: list[Done] = []
        self._results: SimpleQueue[AgentConfiguration | Exception] = SimpleQueue()
        self._began_s = 0.0

    def ask(self, done: Done) -> None:
        self._waiting.append(done)

    @property
    def is_awaited(self) -> bool:
        """Whether other requests should wait, so that they meet the new configuration. They do not for a slow card."""
        return bool(self._reading) and time.monotonic() < self._began_s + AWAITED_S

    def turn(self) -> None:
        if not self._results.empty():
            refusal = self._use(self._results.get())
            while self._reading:
                self._reading.pop(0)(refusal)
        if self._waiting and not self._reading:
            self._reading = self._waiting
            self._waiting = []
            self._began_s = time.monotonic()
            threading.Thread(target=self._work, name="reload", daemon=True).start()

    def _work(self) -> None:
        try:
            self._results.put(self._read())
        except Exception as error:
            self._results.put(error)

    def _use(self, result: AgentConfiguration | Exception) -> str:
        try:
            if isinstance(result, Exception):
                raise result
            self._apply(result)
        except (ValueError, OSError, PiclusterError) as error:
            return str(error)
        return ""
