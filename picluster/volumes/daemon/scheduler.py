"""Runs the regular work of all volumes on a few threads.

One thread does whatever is due, step after step. A second one takes over the rest if a step does not return soon, as during
a transfer or on a disk that hangs. So each step that blocks costs a thread, and delays the others only briefly. Many steps
that are each a little slow add up, so a step that has waited too long gets a thread as well.
"""

from __future__ import annotations

import heapq
import itertools
import math
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

PATIENCE_S = 0.04
"""How long other steps wait for one that runs."""
LONGEST_WAIT_S = 0.25
"""How long a step that is due waits for all others together."""
MOST_IDLE_THREADS = 3
Step = Callable[[], float | None]
"""Does some work, and returns the seconds until it is due again, or None if it has finished for good."""


def compute_pause_s(period_s: float) -> float:
    """Return the time until the next multiple of the period, at which all regular work shares one wake-up."""
    return period_s - time.monotonic() % period_s


@dataclass(slots=True, eq=False)
class Task:
    step: Step
    is_urgent: bool
    ticket: int | None = None
    """The number of its valid entry in a queue; None while it runs, and after its end."""
    is_woken: bool = False


class Scheduler:
    """Any thread may use it. A task never runs twice at once."""

    def __init__(self, on_error: Callable[[Exception], None] | None = None) -> None:
        """A step that raises ends its task. The error goes to `on_error`, or else to `threading.excepthook`."""
        self._on_error = on_error
        self._changed = threading.Condition()
        self._urgent: list[tuple[float, int, Task]] = []
        self._regular: list[tuple[float, int, Task]] = []
        self._tickets = itertools.count()
        self._task_count = 0
        self._idle_count = 0
        self._watcher: object | None = None
        """The idle thread that has a timer. The others sleep until they are called."""
        self._watch_until_s = math.inf
        self._is_calling = False
        """Whether a thread has been woken or started, and has not looked at the queues yet."""
        self._latest: Task | None = None
        """The task that was begun last, while it runs."""
        self._patient_until_s = 0.0

    def add(self, step: Step, delay_s: float = 0.0, *, is_urgent: bool = False) -> Task:
        """Urgent steps go before others that are due."""
        task = Task(step, is_urgent)
        with self._changed:
            self._task_count += 1
            self._enqueue(task, delay_s)
            self._call_watcher()
        return task

    def repeat(self, period_s: float, work: Callable[[], object], delay_s: float = 0.0) -> None:
        """Do the work after the delay, and then at multiples of the period. Missed periods are not made up for."""

        def step() -> float:
            work()
            return compute_pause_s(period_s)

        self.add(step, delay_s)

    def wake(self, task: Task) -> None:
        """Make the task due now. If it is running, it runs once more."""
        with self._changed:
            if task.ticket is None:
                task.is_woken = True
            else:
                self._enqueue(task, 0.0)
                self._call_watcher()

    def _enqueue(self, task: Task, delay_s: float) -> None:
        task.ticket = next(self._tickets)
        heapq.heappush(self._urgent if task.is_urgent else self._regular, (time.monotonic() + delay_s, task.ticket, task))

    def _find_next_start_s(self) -> float:
        for queue in (self._urgent, self._regular):
            while queue and queue[0][1] != queue[0][2].ticket:
                heapq.heappop(queue)
        due_s = min((queue[0][0] for queue in (self._urgent, self._regular) if queue), default=math.inf)
        return min(max(due_s, self._patient_until_s), due_s + LONGEST_WAIT_S)

    def _call_watcher(self) -> None:
        """Make sure that an idle thread is awake when the next task may start."""
        if self._is_calling or self._watch_until_s <= self._find_next_start_s():
            return
        if self._idle_count:
            self._changed.notify()
        else:
            threading.Thread(target=self._work, daemon=True).start()
        self._is_calling = True

    def _work(self) -> None:
        with self._changed:
            self._is_calling = False
            task = self._await_task()
        while task:
            pause_s = None
            try:
                pause_s = task.step()
            except Exception as error:
                if self._on_error is None:
                    arguments = (type(error), error, error.__traceback__, threading.current_thread())
                    threading.excepthook(threading.ExceptHookArgs(arguments))
                else:
                    self._on_error(error)
            with self._changed:
                self._finish(task, pause_s)
                task = self._await_task()

    def _finish(self, task: Task, pause_s: float | None) -> None:
        if task is self._latest:
            self._latest = None
            self._patient_until_s = 0.0
        if pause_s is not None:
            self._enqueue(task, 0.0 if task.is_woken else pause_s)
            return
        self._task_count -= 1
        if not self._task_count:
            self._changed.notify_all()

    def _await_task(self) -> Task | None:
        """Return the next task when it may start, or None if this thread is not needed any more."""
        me = object()
        while self._task_count:
            now_s = time.monotonic()
            start_s = self._find_next_start_s()
            if start_s <= now_s:
                return self._begin_task(now_s)
            if start_s < self._watch_until_s:
                self._watcher = me
                self._watch_until_s = start_s
            elif self._idle_count >= MOST_IDLE_THREADS:
                return None
            self._idle_count += 1
            self._changed.wait(start_s - now_s if self._watcher is me else None)
            self._idle_count -= 1
            self._is_calling = False
            if self._watcher is me:
                self._watcher = None
                self._watch_until_s = math.inf
        return None

    def _begin_task(self, now_s: float) -> Task:
        task = heapq.heappop(self._urgent if self._urgent and self._urgent[0][0] <= now_s else self._regular)[2]
        task.ticket = None
        task.is_woken = False
        self._patient_until_s = now_s + PATIENCE_S
        self._latest = task
        self._call_watcher()
        return task
