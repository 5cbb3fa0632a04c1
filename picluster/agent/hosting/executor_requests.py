"""Turns what the failover rules decide about an address into requests to the executor."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from picluster.core.model.executor_messages import Extend, Hold, Leave, Request, Task


class Requests:
    """The requests of one agent. It keeps track of which answers are still expected: a late answer does not apply to
    services that were started since."""

    def __init__(self, tasks_of: Callable[[str], Sequence[Task]]) -> None:
        """`tasks_of` gives the services of an address that may not run twice."""
        self._tasks_of = tasks_of
        self._number = 0
        self._waiting: dict[str, int] = {}
        self._told: dict[str, Hold] = {}
        """The last `Hold` sent to the executor, by address."""

    def held(self, address: str, until_ns: int, *, maintenance: bool = False, alone_since_ns: int = 0) -> Request | None:
        """The address is held until `until_ns`. None where it has no services."""
        tasks = tuple(self._tasks_of(address))
        if not tasks and address not in self._told:
            return None
        self._told[address] = hold = Hold(address, until_ns, tasks, maintenance, alone_since_ns)
        return Extend(address, until_ns) if address in self._waiting else hold

    def stop(self, address: str) -> Leave:
        """Stop the services of the address. It stays held until they have ended."""
        leave = self._leave(self._told.get(address, Hold(address, 0, tuple(self._tasks_of(address)))))
        self._waiting[address] = leave.number
        return leave

    def resume(self, address: str) -> Request | None:
        """Let the services of the address run again after `stop`."""
        self._waiting.pop(address, None)
        return self._told.get(address)

    def let_go(self, address: str, *, may_return: bool = False) -> Request | None:
        """The address is no longer held, even if services still run. None where it has none, and where the executor is to
        pause them, which it does by itself."""
        hold = self._told.pop(address, None)
        is_stopping = self._waiting.pop(address, None) is not None
        if hold is None or (may_return and not is_stopping and any(task.may_pause for task in hold.tasks)):
            return None
        return self._leave(hold)

    def end_pause(self, address: str, *, is_taken: bool = True) -> Leave | None:
        """Kill the paused services of the address. None if this node holds it again."""
        if address in self._told:
            return None
        return replace(self._leave(Hold(address, 0, tuple(self._tasks_of(address)))), is_taken=is_taken)

    def answered(self, address: str, number: int) -> bool:
        """Whether this is the expected answer."""
        return self._waiting.get(address) == number

    def _leave(self, hold: Hold) -> Leave:
        self._number += 1
        return Leave(hold.address, self._number, hold.until_ns, hold.tasks)
