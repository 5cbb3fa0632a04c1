"""The one loop in which commands wait for something that they can only ask for."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator

POLL_S = 0.25
QUICK_POLL_S = 0.03
QUICK_S = 5.0
"""Most orders take effect within this time, and somebody is waiting at a terminal."""
REST_FACTOR = 4
"""A turn is followed by a pause so many times as long. An agent with many apps takes long to answer, and with its real-time
priority, it would take the processor from the work that is waited for."""
LONGEST_POLL_S = 1.0


class Wait:
    """The body of `for _ in Wait(60)` runs at once, then at intervals, and a last time after the deadline."""

    def __init__(
        self, patience_s: float, pause: Callable[[float], None] = time.sleep, now_s: Callable[[], float] = time.monotonic
    ) -> None:
        self._patience_s = patience_s
        self._pause = pause
        self._now_s = now_s
        self._began_s = now_s()
        self._extended_s = self._began_s
        self.is_quick = False
        """Whether a turn is so cheap that the first ones may follow closely."""

    @property
    def waited_s(self) -> float:
        return self._now_s() - self._began_s

    @property
    def idle_s(self) -> float:
        """The seconds since the last call of `extend`, or else since this wait began."""
        return self._now_s() - self._extended_s

    def extend(self) -> None:
        """Restart the timeout, because there was progress."""
        self._extended_s = self._now_s()

    def __iter__(self) -> Iterator[None]:
        """Yield at once and then after each polling interval, until the timeout has passed."""
        while True:
            began_s = self._now_s()
            yield
            if self.idle_s >= self._patience_s:
                return
            shortest_s = QUICK_POLL_S if self.is_quick and self.waited_s < QUICK_S else POLL_S
            self._pause(min(max(shortest_s, REST_FACTOR * (self._now_s() - began_s)), LONGEST_POLL_S))
