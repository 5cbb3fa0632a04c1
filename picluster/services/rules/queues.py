"""The order in which apps start or stop when many come to a node, or leave it, at once.

If all began together, all would answer late. So only as many start at a time as the node has cores: first those with a
higher priority, then the quick ones. An app that needs more memory than is left lets later ones pass, and waits until there
is enough. Services that are no part of an app never wait.

The time limit of a stop runs while Podman waits for a core. If thirty apps stopped together, they would be killed although
each ends quickly. So only as many stop at a time as the node has cores, and the others go on serving.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.measures import NS_PER_S
from picluster.core.model.executor_messages import Task

STOP_TURN_NS = 20 * NS_PER_S
"""The next app begins after this long, even if the one before has a long grace period, or hangs."""


class StopQueue:
    def __init__(self, cores: int) -> None:
        self._cores = cores
        self._began_ns: dict[str, int] = {}
        self.waiting: set[str] = set()
        """The services that may not stop yet, as the last `admit` has found."""

    def admit(self, now_ns: int, leaving: Sequence[Task]) -> None:
        """`leaving` are the services that still run, and have to stop. Apps that others need come last."""
        parts = [task for task in leaving if task.app]
        apps = {task.app for task in parts}
        self._began_ns = {app: began_ns for app, began_ns in self._began_ns.items() if app in apps}
        stopping = sum(now_ns < began_ns + STOP_TURN_NS for began_ns in self._began_ns.values())
        needed = {name for task in leaving for name in task.after}
        for task in sorted(parts, key=lambda task: task.name in needed):
            if stopping < self._cores and task.app not in self._began_ns:
                self._began_ns[task.app] = now_ns
                stopping += 1
        self.waiting = {task.name for task in parts if task.app not in self._began_ns}


TURN_NS = 3 * NS_PER_S
"""The next app begins after this long, even if the one before hangs."""
GROWING_NS = 120 * NS_PER_S
"""How long the memory that an app has used elsewhere is reserved for it."""
LONG_AGO = -GROWING_NS


class StartQueue:
    """Decides which apps may start now. Each app has a turn of its own, also if several share an address."""

    def __init__(self, cores: int = 4, free_mb: Callable[[], int] = lambda: 1 << 30) -> None:
        self.cores = cores
        self._free_mb = free_mb
        self._began_ns: dict[str, int] = {}
        self._finished: set[str] = set()
        self._budget_mb = 0
        """What was free before the apps that are still growing began, less their needs."""
        self._reserved_mb: dict[str, int] = {}
        """The memory that each app has taken from the budget."""
        self._expedited: set[str] = set()
        self.waiting: dict[str, Reason] = {}
        """The reason why each service has to wait, as the last `admit` has found."""

    def let_pass(self, address: str, task: Task) -> None:
        """Let the app of this service start now, since the owner wants that."""
        self._expedited.add(_name_app(address, task))

    def admit(
        self, now_ns: int, wanted_tasks: Mapping[str, Sequence[Task]], alive: Collection[str], settled: Collection[str]
    ) -> None:
        """Decide which apps may begin to start now, and put the services of all others into `waiting`.

        `wanted_tasks` has the tasks that should run, by address. `alive` names the services with processes, and `settled`
        those whose start has come to an end. Admitted apps get their memory reserved, and apps that are no longer wanted
        give theirs back. All permissions to pass the queue are cleared.
        """
        apps = _group_by_app(wanted_tasks)
        for removed_app in self._reserved_mb.keys() - apps.keys():
            self._budget_mb += self._reserved_mb.pop(removed_app)
        self._began_ns = {app: began_ns for app, began_ns in self._began_ns.items() if app in apps}
        for app in (app for app, tasks in apps.items() if any(task.name in alive for task in tasks)):
            self._began_ns.setdefault(app, LONG_AGO)  # an earlier executor has started it
        self._finished = {
            app
            for app, began_ns in self._began_ns.items()
            if app in self._finished or now_ns >= began_ns + TURN_NS or all(task.name in settled for task in apps[app])
        }
        self.waiting = {}
        pending = apps.keys() - self._began_ns.keys()
        ranks = {app: _rank_app(tasks) for app, tasks in apps.items()} if pending else {}
        for app in sorted(pending, key=lambda app: (*ranks[app], app)):
            begun = () if app in self._expedited else self._began_ns
            ahead = {other for other in begun if ranks[other][0] <= ranks[app][0]}
            if wait_reason := self._reserve_or_defer(now_ns, app, apps[app], ahead):
                self.waiting.update((task.name, wait_reason) for task in apps[app])
            else:
                self._began_ns[app] = now_ns
        self._expedited.clear()

    def _reserve_or_defer(self, now_ns: int, app: str, tasks: Sequence[Task], ahead: set[str]) -> Reason | None:
        """Return why the app has to wait, for a core or for memory. If it need not, reserve its memory and return None.

        Only the apps `ahead` hold it back: those with at least its priority that have begun, or none if it may pass the
        queue. Earlier reservations are dropped once no app has begun within `GROWING_NS`.
        """
        if len(ahead - self._finished) >= self.cores:
            return Reason(Code.QUEUED)
        is_growing = any(now_ns < began_ns + GROWING_NS for began_ns in self._began_ns.values())
        needs_mb = sum(task.used_mb for task in tasks)
        free_mb = self._free_mb()
        free_mb = min(free_mb, self._budget_mb) if is_growing else free_mb
        if ahead and needs_mb > max(0, free_mb):
            return make_reason(Code.AWAITS_MEMORY, needs_mb)
        self._budget_mb = free_mb - needs_mb
        self._reserved_mb = (self._reserved_mb if is_growing else {}) | {app: needs_mb}
        return None


def _group_by_app(tasks_by_address: Mapping[str, Sequence[Task]]) -> dict[str, list[Task]]:
    """Return the tasks grouped by app. Tasks without a priority belong to no app, and are left out."""
    apps: dict[str, list[Task]] = {}
    for address, tasks in tasks_by_address.items():
        for task in tasks:
            if task.priority is not None:
                apps.setdefault(_name_app(address, task), []).append(task)
    return apps


def _name_app(address: str, task: Task) -> str:
    """Return the name under which the task is queued: that of its app, or else of its address."""
    return task.app or address


def _rank_app(tasks: Sequence[Task]) -> tuple[int, int]:
    """Return the sort key of an app with these tasks: a higher priority comes first, then a quicker start."""
    return -max(task.priority or 0 for task in tasks), max(task.start_ms for task in tasks)
