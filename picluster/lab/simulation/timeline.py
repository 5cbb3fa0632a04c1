"""True time: a heap of scheduled events, and the journal, a transcript for users."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable
from typing import Any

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
        """Schedule a call of the action after this delay in true time."""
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


class Journal:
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
