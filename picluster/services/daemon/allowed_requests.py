"""Passes on to the executor only what the inventory allows. The executor is root, and the agent listens on the network.

The executor may not wait for a card, and has to stay small. So a child process reads the inventory, when a request names a
service that is not known yet, and adds its services to a file below /run:

    NAME UNIT
    NAME SHARE

None is removed before the next boot: a service that has left the inventory may still have to be stopped.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from picluster.core.frozen import replace
from picluster.core.measures import NS_PER_S
from picluster.core.model.executor_messages import Answer, Drain, Guard, Hold, Leave, Request, Task
from picluster.core.model.services import drain_unit
from picluster.core.portable.atomic import write_atomically
from picluster.errors import PiclusterError
from picluster.services.daemon.world import Agent

REREAD_INTERVAL_NS = 2 * NS_PER_S
"""The shortest time between two readings of the inventory."""
VOLUME_NAME = re.compile(r"[\w-]+")
Units = Iterable[tuple[str, str]]
"""Names of services, each with its unit or one of its shares."""


class AllowedRequests:
    """An `Agent` for the executor that filters the real agent's requests by the inventory."""

    def __init__(
        self,
        agent: Agent,
        file: Path,
        read_inventory: Callable[[], Units],
        now_ns: Callable[[], int],
        emit: Callable[[str], None],
        running: Units = (),
    ) -> None:
        """Wrap `agent`, and allow the services that `file` lists or that an earlier executor left `running`.

        `read_inventory` is called in the child process.
        """
        self._agent = agent
        self._file = file
        self._read_inventory = read_inventory
        self._now_ns = now_ns
        self._emit = emit
        self._allowed_units = {*running, *self._read_allowed_units()}
        self._child_pid = 0
        self._next_reading_ns = 0
        self._incomplete_guard: Guard | None = None
        """The last request to guard services, if some were left out of it."""

    def say(self, answer: Answer) -> None:
        """Pass the executor's answer on to the agent."""
        self._agent.say(answer)

    def requests(self) -> list[Request]:
        """Return the agent's new requests, reduced to what the inventory allows.

        When the inventory has been read again, a request to guard services that was incomplete is repeated.
        """
        repeated: list[Request] = []
        if self._child_pid and os.waitpid(self._child_pid, os.WNOHANG)[0]:
            self._child_pid = 0
            self._allowed_units.update(self._read_allowed_units())
            repeated += filter(None, [self._incomplete_guard])
        return list(filter(None, map(self._filter_request, (*repeated, *self._agent.requests()))))

    def _filter_request(self, request: Request) -> Request | None:
        """Return the request without unknown services and shares, or None if it asks to drain an unknown service.

        If services or shares were left out, the inventory is read again.
        """
        if isinstance(request, Drain):
            return request if any(request.unit == drain_unit(name) for name, _ in self._allowed_units) else None
        if not isinstance(request, Guard | Hold | Leave):
            return request  # it names no unit
        tasks = tuple(map(self._drop_unknown_shares, filter(self._is_allowed, request.tasks)))
        if isinstance(request, Guard):
            self._incomplete_guard = None if tasks == request.tasks else request
        if tasks == request.tasks:
            return request
        self._start_reading_inventory()
        return replace(request, tasks=tasks)

    def _is_allowed(self, task: Task) -> bool:
        """Tell whether the task's service and unit are allowed, and the names of its volumes and dependencies are
        well-formed."""
        return (task.name, task.unit) in self._allowed_units and all(
            map(VOLUME_NAME.fullmatch, (*task.volumes, *task.after))
        )

    def _drop_unknown_shares(self, task: Task) -> Task:
        """Return the task with only the network shares that the inventory gives its service, since the executor mounts
        them."""
        shares = tuple(share for share in task.shares if (task.name, share) in self._allowed_units)
        return task if shares == task.shares else replace(task, shares=shares)

    def _read_allowed_units(self) -> set[tuple[str, str]]:
        """Return the pairs of a service and its unit or share from the file, or none if the file cannot be read."""
        with suppress(OSError):
            lines = (line.partition(" ") for line in self._file.read_text(encoding="utf-8").splitlines())
            return {(name, unit) for name, _, unit in lines}
        return set()

    def _start_reading_inventory(self) -> None:
        """Fork a child that adds the inventory's services to the file, unless one runs or was started a moment ago.

        The child is remembered, but not awaited. A failed fork is logged, and also delays the next one by
        `REREAD_INTERVAL_NS`.
        """
        if self._child_pid or self._now_ns() < self._next_reading_ns:
            return
        self._next_reading_ns = self._now_ns() + REREAD_INTERVAL_NS
        try:
            self._child_pid = os.fork()
        except OSError as error:
            self._emit(f"cannot read the inventory: {error}")
            return
        if not self._child_pid:
            try:
                self._write_allowed_units()
            finally:
                os._exit(0)

    def _write_allowed_units(self) -> None:
        """Replace the file by the units that were allowed so far and those of the inventory. A failure is logged."""
        try:
            units = sorted({*self._allowed_units, *self._read_inventory()})
            write_atomically(self._file, "".join(f"{name} {unit}\n" for name, unit in units).encode())
        except (PiclusterError, OSError, ImportError) as error:
            self._emit(f"cannot read the inventory, so new services are not started: {error}")
