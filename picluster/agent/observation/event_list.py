"""The latest changes of a cluster, in the order in which they happened, not in which they were noticed."""

from __future__ import annotations

import time
from bisect import insort
from collections.abc import Iterable

from picluster.agent.observation.snapshot_diff import ClusterChange
from picluster.core.model.snapshot import EventView

EVENTS_KEPT = 100


class EventList:
    def __init__(self) -> None:
        self._events: list[tuple[float, EventView]] = []

    def add(self, changes: Iterable[ClusterChange], wall_s: float) -> tuple[EventView, ...]:
        """Add the changes that were noticed at this Unix time, and return all that are kept, with local times."""
        for change in changes:
            at_s = wall_s - change.ago_s
            clock = time.strftime("%H:%M:%S", time.localtime(at_s))
            event = EventView(f"{clock}.{int(at_s * 10) % 10}", change.severity, change.text)
            insort(self._events, (at_s, event), key=lambda entry: entry[0])
        del self._events[:-EVENTS_KEPT]
        return tuple(event for _, event in self._events)
