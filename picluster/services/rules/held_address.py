"""Decides in which order the services of one held address start and stop, and when a request to systemd is repeated.

Whether they may run at all is decided by `lifecycle`. Times are CLOCK_BOOTTIME in nanoseconds.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from picluster.core.model.executor_messages import Task
from picluster.services.rules.crash_loops import LONG_RUN_NS
from picluster.services.rules.effects import Effect, Start, Stop
from picluster.services.rules.unit_view import GONE, UNKNOWN, UnitView

REPEAT_REQUEST_NS = 3_000_000_000
"""A request to systemd is repeated after it has had no effect for this long."""
GRACE_NS = 5_000_000_000
"""A service may take this much longer than its `stop_s` to stop, before it is killed without systemd."""
MOST_STARTS = 3
"""A service that ends at once without an error is started this often in a row before that counts as a failure."""
LONGEST_JOB_NS = 130_000_000_000
"""A start may wait in systemd's queue for this long. systemd itself gives up on a disk after 90 s, and on the network after
120 s."""
FORGET_NS = 3_600_000_000_000
"""A failure is forgotten after this long."""
RETRY_NS = 12_000_000_000
"""A failed service is started again after a pause that doubles each time. The first is longer than systemd's limit on
starts (StartLimitIntervalSec)."""
LONGEST_RETRY_NS = 300_000_000_000
BLOCKED_RETRY_NS = 3_000_000_000
"""The first pause before a blocked service is tried again. Only an attempt shows that the cause of a refusal has ended."""
LONGEST_BLOCKED_RETRY_NS = 30_000_000_000
UNSET = 0


@dataclass(slots=True)
class HeldAddress:
    tasks: tuple[Task, ...]
    """The services, in the order in which they start."""
    until_ns: int
    leaving: int = UNSET
    """The number of the request to stop all its services; 0 where there is none."""
    asked: dict[str, tuple[type[Start | Stop], int, int]] = field(default_factory=dict)
    """The last request to systemd, when it was sent, and how often, by service."""
    retries: dict[str, tuple[int, int]] = field(default_factory=dict)
    """The time of the next start of each service that has failed here, and the length of the pause before it."""

    def is_start_due(self, service: str, view: UnitView, now_ns: int) -> bool:
        """Tell whether the service should be started now, and schedule the retry of one that has failed or is blocked.

        The first attempt is made at once: a failure may be an earlier kill, and an obstacle may have just ended.
        """
        if view.state not in ("inactive", "failed") or view.paused or view.has_job:
            return False
        if self.asked.get(service, (None,))[0] is not Start or (view.state == "inactive" and not view.blocked):
            return True
        due_ns, pause_ns = self.retries.get(service, (UNSET, 0))
        if due_ns == UNSET:
            first_ns, longest_ns = (
                (BLOCKED_RETRY_NS, LONGEST_BLOCKED_RETRY_NS) if view.blocked else (RETRY_NS, LONGEST_RETRY_NS)
            )
            has_run_long = now_ns - self.asked[service][1] > FORGET_NS
            pause_ns = first_ns if has_run_long or not pause_ns else min(2 * pause_ns, longest_ns)
            due_ns = now_ns + pause_ns
        self.retries[service] = (UNSET if now_ns >= due_ns else due_ns, pause_ns)
        return now_ns >= due_ns

    def may_be_starting(self, service: str, view: UnitView) -> bool:
        """Tell whether systemd may still launch a process of the service, although it may have none now."""
        return service in self.asked and (view.state in (UNKNOWN, "activating") or view.has_job or view.may_have_job)

    def measure_stop_ns(self, service: str, now_ns: int) -> int:
        """Return how long ago systemd was first asked to stop the service, or 0 if the last request was no stop."""
        last_request, asked_ns, attempts = self.asked.get(service, (None, now_ns, 1))
        return now_ns - asked_ns + (attempts - 1) * REPEAT_REQUEST_NS if last_request is Stop else 0

    def is_stop_queued(self, service: str, behind: Task, now_ns: int) -> bool:
        """Tell whether the service was asked to stop, and may still be active only because systemd stops `behind` first."""
        last_request, asked_ns, _ = self.asked.get(service, (None, 0, 0))
        return last_request is Stop and now_ns < asked_ns + behind.stop_s * 1_000_000_000 + GRACE_NS

    def forget_starts_after_long_run(self, service: str, view: UnitView, now_ns: int) -> None:
        """Reset the count of start attempts once the service has run for long, as a long run ends a row of crashes."""
        last_request, asked_ns, _ = self.asked.get(service, (None, 0, 0))
        if last_request is Start and view.state == "active" and now_ns >= asked_ns + LONG_RUN_NS:
            self.asked[service] = (Start, asked_ns, 0)

    def forget_starts_of_stopped_services(self, views: Mapping[str, UnitView]) -> None:
        """The owner may fix the cause of a failure during a stop, so the next start counts as the first."""
        for name in (task.name for task in self.tasks if task.stopped):
            view = views.get(name, GONE)
            is_idle = view.state in ("inactive", "failed") and not self.may_be_starting(name, view)
            if is_idle and self.asked.get(name, (None,))[0] is Start:
                del self.asked[name]
                self.retries.pop(name, None)

    def has_failed_to_run(self, service: str, view: UnitView, now_ns: int) -> bool:
        """Tell whether the service was started but has failed, keeps crashing, keeps exiting, or has waited in systemd's
        queue for too long. A blocked one has not failed."""
        if view.blocked:
            return False
        if view.crashing and not self.leaving:
            return True
        last_request, asked_ns, attempts = self.asked.get(service, (None, 0, 0))
        if view.has_job:
            return last_request is Start and now_ns >= asked_ns + LONGEST_JOB_NS
        keeps_exiting = view.state == "inactive" and attempts >= MOST_STARTS and not view.may_have_job
        return last_request is Start and (view.state == "failed" or keeps_exiting)


def start_due_services(
    held_address: HeldAddress, now_ns: int, views: Mapping[str, UnitView], queued: Collection[str]
) -> Iterable[Effect]:
    """Return requests to start the address's services that are due, are not `queued`, and whose dependencies run. The
    requests and the times of retries are recorded in `held_address`.

    A service that fails is retried as long as no other node takes it. systemd restarts services in any order: one that
    starts before its dependency would crash, so it gets a request to stop. `views` has the observed state and processes of
    each service's unit, by service name.
    """
    wanted_tasks = [task for task in held_address.tasks if not task.stopped]
    for task in wanted_tasks:
        held_address.forget_starts_after_long_run(task.name, views.get(task.name, GONE), now_ns)
    if all(views.get(task.name, GONE).state == "active" for task in wanted_tasks):
        return []
    states = {task.name: "active" if (view := views.get(task.name, GONE)).resting else view.state for task in wanted_tasks}

    def is_dependency_ready(task: Task, name: str) -> bool:
        """Tell whether the service `name`, which `task` needs, is active and not about to be stopped."""
        return states[name] == "active" and not held_address.is_stop_queued(name, task, now_ns)

    admitted = [task for task in wanted_tasks if task.name not in queued]
    ready = [task for task in admitted if all(is_dependency_ready(task, name) for name in task.after if name in states)]
    due = [task for task in ready if held_address.is_start_due(task.name, views.get(task.name, GONE), now_ns)]
    starting = {name for name, state in states.items() if state == "activating"}
    too_early = [
        task for task in wanted_tasks if task.name in starting and not starting.isdisjoint(task.after) and not task.restart
    ]
    return [
        *request_from_systemd(held_address, Stop, too_early, now_ns),
        *request_from_systemd(held_address, Start, due, now_ns),
    ]


def stop_in_reverse_order(
    held_address: HeldAddress, running: Sequence[Task], now_ns: int, queued: Collection[str] = ()
) -> Iterable[Effect]:
    """Return requests to stop those `running` services on which no other of them depends. Later calls stop the rest."""
    later = {name for task in running for name in task.after}.union(queued)
    return request_from_systemd(held_address, Stop, [task for task in running if task.name not in later], now_ns)


def request_from_systemd(
    held_address: HeldAddress, request: type[Start | Stop], tasks: Iterable[Task], now_ns: int
) -> Iterable[Effect]:
    """Yield and record a `Start` or `Stop` for each task, unless the same request was made a moment ago."""
    for task in tasks:
        last_request, asked_ns, attempts = held_address.asked.get(task.name, (None, 0, 0))
        if last_request is not request or now_ns >= asked_ns + REPEAT_REQUEST_NS:
            held_address.asked[task.name] = (request, now_ns, attempts + 1 if last_request is request else 1)
            yield request(task)


def sort_by_start_order(tasks: Iterable[Task]) -> tuple[Task, ...]:
    """Return the services in the order of their start, so that each follows those in its `after`.

    A dependency on a service of another address, or in a cycle, is ignored.
    """
    waiting = {task.name: task for task in tasks}
    ordered = []
    while waiting:
        ready = [task for task in waiting.values() if waiting.keys().isdisjoint(task.after)] or list(waiting.values())
        ordered += ready
        for task in ready:
            del waiting[task.name]
    return tuple(ordered)
