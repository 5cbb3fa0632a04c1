"""Time in a simulation: true time with its scheduled events, the machines' drifting clocks, and the transcript."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable
from random import Random
from typing import Any

from picluster.core.model.timing import DRIFT_RATIO

BILLION = 1_000_000_000
HALF_MARGIN = round(DRIFT_RATIO / (2 + DRIFT_RATIO) * BILLION) - 10
"""How far one clock is off, at most, in billionths: (1 + h) / (1 - h) stays below 1 + DRIFT_RATIO."""
NEVER_NS = 1 << 62
COUNTER_BITS = (1 << 32) - 1
"""The part of a claim's number that counts; the rest tells incarnations apart."""


class Timeline:
    """Events in the order of their true time (whole nanoseconds); those of the same time in the order of their
    scheduling."""

    def __init__(self) -> None:
        self.now_ns = 0
        self._heap: list[tuple[int, int, Callable[..., object], tuple[Any, ...]]] = []
        self._scheduled_count = 0

    def call_at(self, true_ns: int, action: Callable[..., object], *arguments: Any) -> None:
        """Schedule a call of the action at this true time, or now if that time has passed."""
        self._scheduled_count += 1
        heapq.heappush(self._heap, (max(true_ns, self.now_ns), self._scheduled_count, action, arguments))

    def call_later(self, delay_ns: int, action: Callable[..., object], *arguments: Any) -> None:
        self.call_at(self.now_ns + delay_ns, action, *arguments)

    def cancel(self, actions: Iterable[Callable[..., object]]) -> None:
        cancelled_actions = list(actions)
        self._heap = [event for event in self._heap if event[2] not in cancelled_actions]
        heapq.heapify(self._heap)

    def run_until(self, true_ns: int, stop: Callable[[], bool]) -> None:
        """Run all events up to the time `true_ns`, and advance `now_ns` to it. `stop` is called after each event; if it
        returns True, the run ends, and `now_ns` stays at that event."""
        heap = self._heap
        pop = heapq.heappop
        while heap and heap[0][0] <= true_ns:
            self.now_ns, _, action, arguments = pop(heap)
            action(*arguments)
            if stop():
                return
        self.now_ns = max(self.now_ns, true_ns)


def draw_rate(chance: Random) -> int:
    """Return a random clock rate, in local nanoseconds per true second.

    It mostly has the largest deviation allowed, at which the rules have no reserve.
    """
    if chance.random() < 0.8:
        return BILLION + chance.choice((-HALF_MARGIN, HALF_MARGIN))
    return BILLION + chance.randint(-HALF_MARGIN, HALF_MARGIN)


class DriftingClock:
    """A machine's clock: it starts at zero when the machine is switched on, and runs slightly too fast or too slow.

    The failover rules require that two clocks differ by at most the drift margin. So each deviates by at most half of
    it, and slightly less, since the deviations multiply.

    It stands for CLOCK_BOOTTIME in one boot.
    """

    __slots__ = ("_rate", "_started_ns")

    def __init__(self, started_ns: int, rate: int) -> None:
        """Start the clock at the true time of power-on, which is negative if that was before the simulation began.

        `rate` is in local nanoseconds per true second.
        """
        self._started_ns = started_ns
        self._rate = rate

    def local_ns(self, true_ns: int) -> int:
        return (true_ns - self._started_ns) * self._rate // BILLION

    def true_ns(self, local_ns: int) -> int:
        """Return the first true nanosecond at which the clock shows at least `local_ns`."""
        return self._started_ns - (-local_ns * BILLION // self._rate)


class Transcript:
    """The transcript of a simulation. Each line has the true time in ms, the node, and a message, effect or fault."""

    def __init__(self, timeline: Timeline, write: Callable[[str], None]) -> None:
        self._timeline = timeline
        self._write = write

    def write_line(self, node: str, text: str) -> None:
        self._write(f"{self._timeline.now_ns / 1e6:12.3f}  {node:<6} {text}")


def describe_value(value: object) -> str:
    """Return a message or an effect as one short line, with its class and the fields that are not empty."""
    parts = []
    for name in getattr(value, "__slots__", ()):
        field = getattr(value, name)
        if field in ("", False, None):
            continue
        if hasattr(field, "__slots__"):
            parts.append(describe_value(field))
        elif name == "number":
            parts.append(f"#{field & COUNTER_BITS}")
        elif name.endswith("_ns"):
            parts.append(f"{name[:-3]}={field / 1e6:.3f} ms")
        else:
            parts.append(f"{name}={getattr(field, 'value', field)}")
    return f"{type(value).__name__}({', '.join(parts)})"
