"""When a container that keeps exiting should try a fresh layer. `picluster.runtime.system.layers.fallback` does the rest.

The trial has to tell a broken layer from a dependency that is down. So the other containers of the app must have settled
before the last run on the old layer began, and the trial follows that run at once. Times are CLOCK_BOOTTIME in nanoseconds.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_S
from picluster.core.model.executor_messages import Task
from picluster.services.rules.crash_loops import LONG_RUN_NS

SUSPICIOUS_CRASHES = 2
"""One less than count as a failure, so an app is not moved for what a fresh layer fixes."""
SETTLING_NS = 15 * NS_PER_S
LONGEST_START_NS = 300 * NS_PER_S
"""After this time, a container that runs is no longer waited for."""
FIRST_PAUSE_NS = 300 * NS_PER_S
"""A trial is repeated after a pause that doubles, since something outside the app may have been down as well."""


@frozen_dataclass
class Neighbour:
    """Another container of the app, or a service that the container needs."""

    name: str
    is_needed: bool
    age_ns: int | None
    """The length of its present run, or None if it does not run."""
    answers: bool = True
    is_done: bool = False
    is_crashing: bool = False
    """Whether it keeps exiting, and its present run is no trial."""

    @property
    def is_up(self) -> bool:
        if self.is_done or self.age_ns is None:
            return self.is_done
        return self.age_ns >= (SETTLING_NS if self.answers else LONGEST_START_NS)

    @property
    def may_be_awaited(self) -> bool:
        """A Compose file need not name each dependency. But two containers that crash must not wait for each other."""
        return not self.is_up and (self.is_needed or (self.age_ns is not None and not self.is_crashing))


@dataclass(slots=True)
class TrialSchedule:
    """The starts of one container on this node."""

    started_ns: int | None = None
    is_trial: bool = False
    """Whether the last start was one."""
    _began_calm: bool = False
    _due_ns: int = 0
    _pause_ns: int = 0
    _up_in_trials: frozenset[str] = frozenset()

    def is_due(self, now_ns: int, crashes: int, neighbours: Collection[Neighbour]) -> bool:
        """Tell whether a trial, or the run before it, should begin now. A neighbour that has come up since the last trial
        ends the pause."""
        if crashes < SUSPICIOUS_CRASHES or any(neighbour.may_be_awaited for neighbour in neighbours):
            return False
        return now_ns >= self._due_ns or not _name_those_up(neighbours) <= self._up_in_trials

    def record_start(self, now_ns: int, crashes: int, neighbours: Collection[Neighbour]) -> None:
        """Decide whether this start `is_trial`. `crashes` counts the short runs in a row."""
        if self.started_ns is not None and now_ns >= self.started_ns + LONG_RUN_NS and crashes < SUSPICIOUS_CRASHES:
            self._due_ns = 0
            self._pause_ns = 0
        self.started_ns = now_ns
        self.is_trial = self._began_calm and self.is_due(now_ns, crashes, neighbours)
        self._began_calm = not self.is_trial and not any(neighbour.may_be_awaited for neighbour in neighbours)
        if self.is_trial:
            self._pause_ns = 2 * self._pause_ns or FIRST_PAUSE_NS
            self._due_ns = now_ns + self._pause_ns
            self._up_in_trials |= _name_those_up(neighbours)


def _name_those_up(neighbours: Collection[Neighbour]) -> frozenset[str]:
    return frozenset(neighbour.name for neighbour in neighbours if neighbour.is_up)


def list_neighbours(task: Task, tasks: Mapping[str, Task]) -> Iterator[tuple[Task, bool]]:
    """Yield the services that the container may depend on, and whether it says so. Those that need it are left out."""
    needed = _list_dependencies(task, tasks)
    for other in tasks.values():
        if other.name in needed and other.name != task.name:
            yield other, True
        elif task.app and other.app == task.app and task.name not in (other.name, *_list_dependencies(other, tasks)):
            yield other, False


def _list_dependencies(task: Task, tasks: Mapping[str, Task]) -> set[str]:
    found: set[str] = set()
    pending = [*task.after]
    while pending:
        if (name := pending.pop()) in tasks and name not in found:
            found.add(name)
            pending += tasks[name].after
    return found
