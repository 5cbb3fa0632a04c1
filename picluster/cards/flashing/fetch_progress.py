"""The progress of a download or a check: bytes, rate and remaining time."""

from __future__ import annotations

import time
from collections.abc import Callable

from picluster.cards.flashing.card_progress import RateMeter
from picluster.core.frozen import frozen_dataclass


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
