"""The progress of writing a card, and of a download or its check: stage, rate and remaining time."""

from __future__ import annotations

import enum
import time
from collections import deque
from collections.abc import Callable

from picluster.core.frozen import frozen_dataclass

WINDOW_S = 10.0
"""Seconds for the average rate: a card pauses now and then for its internal housekeeping."""


class Stage(enum.Enum):
    """The stages of writing a card, in their order. The values are shown to users."""

    OPENING = "opening"
    WRITING = "writing"
    CHECKING = "reading back"
    CUSTOMISING = "writing the settings"
    DONE = "done"
    FAILED = "failed"


@frozen_dataclass
class CardState:
    """The progress of one card."""

    node: str
    stage: Stage
    done: int
    """Bytes written plus bytes read back."""
    total: int | None
    """Bytes to write plus bytes to read back; None where the image's size is unknown."""
    rate: float = 0.0
    """Bytes per second, over the last seconds."""

    @property
    def left_s(self) -> float | None:
        """Seconds that remain at the present rate; None where they cannot be estimated."""
        if self.total is None or self.rate <= 0:
            return None
        return max(0.0, (self.total - self.done) / self.rate)

    @property
    def percent(self) -> int | None:
        """The percentage of writing and reading back that is done, or None if the total is unknown."""
        return None if not self.total else min(100, 100 * self.done // self.total)


class RateMeter:
    """Calculates a rate from samples of time and bytes."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, int]] = deque()

    def add_sample(self, now_s: float, done_bytes: int) -> float:
        """Record how many bytes are done at this time, and return the bytes per second over the last seconds.

        `done_bytes` is the total so far. The first sample gives 0.
        """
        self._samples.append((now_s, done_bytes))
        while len(self._samples) > 2 and now_s - self._samples[1][0] >= WINDOW_S:
            self._samples.popleft()
        began_s, first_bytes = self._samples[0]
        ended_s, last_bytes = self._samples[-1]
        return (last_bytes - first_bytes) / (ended_s - began_s) if ended_s > began_s else 0.0


@frozen_dataclass
class Progress:
    """One report of how far a download or a check is."""

    name: str
    """The image's file."""
    doing: str
    """The activity, such as `downloading` or `checking the file`."""
    done: int
    """Bytes that are done, including those of an earlier run."""
    of: int | None
    """Bytes in all; None where the size is unknown."""


Emit = Callable[[Progress], None]


class Gauge:
    """Calculates the rate from reports of progress. Bytes of an earlier run do not count."""

    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        self._now_s = now_s
        self._rate_meter = RateMeter()
        self._began_s = now_s()
        self.last = Progress("", "", 0, None)
        self.rate = 0.0
        """Bytes per second, over the last seconds; 0 where it is not known yet."""

    def update(self, progress: Progress) -> None:
        """Store a report of progress and update the rate. The measurement begins anew when a step begins or restarts."""
        if (progress.name, progress.doing) != (self.last.name, self.last.doing) or progress.done < self.last.done:
            self._rate_meter = RateMeter()  # the next step begins, or the same one restarts
            self._began_s = self._now_s()
        self.last = progress
        self.rate = self._rate_meter.add_sample(self._now_s(), progress.done)

    @property
    def took_s(self) -> float:
        """Duration of the present step so far, in seconds."""
        return self._now_s() - self._began_s

    @property
    def left_s(self) -> float | None:
        """Seconds that remain at the present rate; None where they cannot be estimated."""
        if self.last.of is None or self.rate <= 0:
            return None
        return max(0, self.last.of - self.last.done) / self.rate
