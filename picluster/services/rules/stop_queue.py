"""The order in which apps stop when many leave a node at once.

The time limit of a stop runs while Podman waits for a core. If thirty apps stopped together, they would be killed although
each ends quickly. So only as many stop at a time as the node has cores, and the others go on serving. Services that are no
part of an app never wait.
"""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.measures import NS_PER_S
from picluster.core.model.executor_messages import Task

TURN_NS = 20 * NS_PER_S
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
        stopping = sum(now_ns < began_ns + TURN_NS for began_ns in self._began_ns.values())
        needed = {name for task in leaving for name in task.after}
        for task in sorted(parts, key=lambda task: task.name in needed):
            if stopping < self._cores and task.app not in self._began_ns:
                self._began_ns[task.app] = now_ns
                stopping += 1
        self.waiting = {task.name for task in parts if task.app not in self._began_ns}
