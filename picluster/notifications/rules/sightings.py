"""For how long each condition has lasted. Every notifier keeps this, so that a new leader does not begin to wait anew."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from functools import partial

from picluster.core.model.events import Severity
from picluster.notifications.rules.absences import BOOT_S
from picluster.notifications.rules.condition import Condition, Topic, topic_of

__all__ = ["FLAPPING_WITHIN_S", "Sighting", "Sightings"]

FLAPPING_WITHIN_S = 3_600.0
DROPOUTS = 6
"""So many absences of a node within `FLAPPING_WITHIN_S` are a fault, even if each is too short for a message."""
DROPOUT_S = 1.5
"""A shorter silence may be a busy moment."""
LATE_S = 20.0
"""A problem that ends while its message is held back is still told within this time."""


@dataclass(frozen=True, slots=True)
class Sighting:
    condition: Condition
    since_s: float
    due_s: float
    seen_s: float

    @property
    def lasted_s(self) -> float:
        return self.seen_s - self.since_s

    @property
    def is_due(self) -> bool:
        return self.seen_s >= self.due_s + self.condition.hold_s


class Sightings:
    def __init__(self) -> None:
        self.present: dict[str, Sighting] = {}
        self._ended: dict[str, Sighting] = {}
        self._dropouts: dict[str, deque[float]] = defaultdict(partial(deque, maxlen=DROPOUTS))

    def observe(self, conditions: Iterable[Condition], now_s: float, told: Collection[str]) -> None:
        before, self.present = self.present, {}
        for condition in conditions:
            earlier = before.get(condition.key)
            if earlier is not None and earlier.condition.is_problem and not condition.is_problem:
                self._note_end(earlier)
            self.present[condition.key] = _continued(earlier, condition, now_s)
        self._ended = {key: late for key, late in self._ended.items() if now_s - late.seen_s < LATE_S and key not in told}

    def due_problems(self) -> list[Sighting]:
        present = {key: found for key, found in self.present.items() if found.condition.is_problem and found.is_due}
        return list((self._ended | present).values())

    def dropouts(self, key: str, now_s: float) -> int:
        """The number of recent absences if they are too many, else 0."""
        times = self._dropouts.get(key, ())
        return DROPOUTS if len(times) == DROPOUTS and now_s - min(times) < FLAPPING_WITHIN_S else 0

    def _note_end(self, sighting: Sighting) -> None:
        key = sighting.condition.key
        if topic_of(key) is not Topic.NODE or sighting.condition.delay_s >= BOOT_S:
            return
        if sighting.lasted_s >= DROPOUT_S:
            self._dropouts[key].append(sighting.seen_s)
            if sighting.seen_s >= sighting.due_s or self.dropouts(key, sighting.seen_s):
                self._ended[key] = sighting


def _continued(earlier: Sighting | None, condition: Condition, now_s: float) -> Sighting:
    """A shorter delay counts from now: a service that took a minute to stop is not down as soon as it has stopped. So does
    that of a warning which becomes serious: one that has failed on its successor is not down as soon as it restarts."""
    if earlier is None or earlier.condition.is_problem != condition.is_problem:
        return Sighting(condition, now_s, now_s + condition.delay_s, now_s)
    due_s = earlier.due_s
    if (earlier.condition.severity, condition.severity) == (Severity.WARNING, Severity.BAD):
        due_s = now_s + condition.delay_s
    elif condition.delay_s < earlier.condition.delay_s:
        due_s = min(due_s, now_s + condition.delay_s)
    elif condition.delay_s > earlier.condition.delay_s:
        due_s = max(due_s, earlier.since_s + condition.delay_s)
    return replace(earlier, condition=condition, due_s=due_s, seen_s=now_s)
