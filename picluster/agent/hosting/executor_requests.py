"""Turns what the failover rules decide about an address into requests to the executor."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from picluster.core.frozen import replace
from picluster.core.model.executor_messages import Extend, Hold, Leave, Request, Task


class ExecutorRequests:
    """The requests of one agent. It keeps track of which answers are still expected: a late answer does not apply to
    services that were started since."""

    def __init__(self, tasks_of: Callable[[str], Sequence[Task]]) -> None:
        """Begin without requests. `tasks_of` returns the services of an address that may not run twice."""
        self._tasks_of = tasks_of
        self._number = 0
        self._awaited_stops: dict[str, int] = {}
        """The number of the stop request whose answer is expected, by address."""
        self._last_holds: dict[str, Hold] = {}
        """The last `Hold` sent to the executor, by address."""

    def build_hold_request(
        self, address: str, until_ns: int, *, maintenance: bool = False, alone_since_ns: int = 0
    ) -> Request | None:
        """Remember and return the request that tells the executor that the address is held until `until_ns`. Returns None if
        the address has no services and no earlier hold is remembered.

        While its services are being stopped, the request only extends the lease. `maintenance` tells the executor that this
        node is in maintenance, and `alone_since_ns` since when no other node has held the address.
        """
        tasks = tuple(self._tasks_of(address))
        if not tasks and address not in self._last_holds:
            return None
        hold = Hold(address, until_ns, tasks, maintenance, alone_since_ns)
        self._last_holds[address] = hold
        return Extend(address, until_ns) if address in self._awaited_stops else hold

    def build_stop_request(self, address: str) -> Leave:
        """Return the request to stop the address's services, and expect its answer. The address stays held until then."""
        leave = self._build_leave(self._last_holds.get(address, Hold(address, 0, tuple(self._tasks_of(address)))))
        self._awaited_stops[address] = leave.number
        return leave

    def build_resume_request(self, address: str) -> Request | None:
        """Cancel a stop, and return the last `Hold` of the address, which lets its services run again; None without one."""
        self._awaited_stops.pop(address, None)
        return self._last_holds.get(address)

    def build_release_request(self, address: str, *, may_return: bool = False) -> Request | None:
        """Forget an address that is no longer held, and return the request that ends its services.

        Returns None if it has no services, and if the executor is to pause them, which it does by itself. Pausing needs
        `may_return`, which says that the lease may be regained, a service that may pause, and no stop under way. A pending
        stop is no longer awaited.
        """
        hold = self._last_holds.pop(address, None)
        is_stopping = self._awaited_stops.pop(address, None) is not None
        if hold is None or (may_return and not is_stopping and any(task.may_pause for task in hold.tasks)):
            return None
        return self._build_leave(hold)

    def build_kill_request(self, address: str, *, is_taken: bool = True) -> Leave | None:
        """Return the request to kill the paused services of the address; None if this node holds the address again.

        `is_taken` says that another node holds the address. The executor then gives the successor as the cause of the kill,
        instead of a stop.
        """
        if address in self._last_holds:
            return None
        return replace(self._build_leave(Hold(address, 0, tuple(self._tasks_of(address)))), is_taken=is_taken)

    def is_expected_answer(self, address: str, number: int) -> bool:
        return self._awaited_stops.get(address) == number

    def _build_leave(self, hold: Hold) -> Leave:
        """Return a request with a new number that stops the services of `hold`."""
        self._number += 1
        return Leave(hold.address, self._number, hold.until_ns, hold.tasks)
