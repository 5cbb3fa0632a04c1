"""The companion's client of the agent on this machine. All parts of the companion share it and its cached answers.

Each request costs the agent a turn of its loop, and a snapshot of the cluster about a millisecond. So answers are cached for
a second; an event or a change of a service invalidates them.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any, TypeVar

from picluster.agent.companion.part_states import PartStates
from picluster.agent.requests import FollowEvents, GetOwnNode, GetOwnServices, GetStatus
from picluster.core.conditions.reasons import Code
from picluster.core.model.serialization import from_plain
from picluster.core.model.services import ServiceReport
from picluster.core.model.snapshot import ClusterSnapshot, NodeView
from picluster.core.model.status import read_status
from picluster.errors import ControlError

Value = TypeVar("Value")

CACHE_S = 1.0
LAST_EVENTS_S = 2.0
"""How long events are still received during shutdown, since an agent that stops too sends its last ones then."""
RETRY_S = 2.0
"""Time between attempts to connect to an agent that does not answer."""
Ask = Callable[[Mapping[str, str]], Mapping[str, Any]]
"""One request to the agent, and its answer. Raises ControlError."""
Follow = Callable[[Mapping[str, str]], Iterator[Mapping[str, Any]]]
"""One request to the agent, and the stream of messages that follows. Raises ControlError where the stream ends."""


class AgentClient:
    """A caching, thread-safe client of the local agent. `listen` has to run in a thread of its own."""

    def __init__(self, ask: Ask, follow: Follow) -> None:
        self.ask = ask
        self._follow = follow
        self._request_lock = threading.Lock()
        self._cached_view: tuple[NodeView | None, int, float] = (None, -1, 0.0)
        """The cached answer, the event count when it was fetched, and its expiry time. The next two have the same form."""
        self._cached_snapshot: tuple[ClusterSnapshot, int, float] | None = None
        self._cached_services: tuple[dict[str, ServiceReport], int, float] = ({}, -1, 0.0)
        self._event_arrived = threading.Condition()
        self._event_count = 0
        self._per_thread = threading.local()
        self._ended = threading.Event()
        self._end_s = 0.0
        self._end_lock = threading.Lock()
        self._end_callbacks: list[Callable[[], None]] = []
        self.parts = PartStates(self.notify)
        self.listeners: list[Callable[[Mapping[str, Any]], None]] = []
        """Functions that are called with every message of the agent's event stream, in the thread of `listen`."""

    def get_node_view(self) -> NodeView | None:
        """Return this node as its agent reports it, at most a second old; None if no agent answers."""
        with self._request_lock:
            view, event_count, expires_s = self._cached_view
            if event_count == self._event_count and time.monotonic() < expires_s:
                return view
            event_count = self._event_count
            view = None
            with suppress(ControlError):
                view = parse_agent_answer(NodeView, self.ask(GetOwnNode()).get("node"))
            self._cached_view = (view, event_count, time.monotonic() + CACHE_S)
            return view

    def get_own_services(self) -> Mapping[str, ServiceReport]:
        """Return the services of this node by name, at most a second old. That costs far less than the whole cluster.
        Raises ControlError where no agent answers."""
        with self._request_lock:
            services, event_count, expires_s = self._cached_services
            if event_count != self._event_count or time.monotonic() >= expires_s:
                event_count = self._event_count
                reports = parse_agent_answer(tuple[ServiceReport, ...], self.ask(GetOwnServices()).get("reports"))
                services = {report.service: report for report in reports}
                self._cached_services = (services, event_count, time.monotonic() + CACHE_S)
            return services

    def get_snapshot(self) -> ClusterSnapshot:
        """Return a snapshot of the whole cluster, at most a second old. Raises ControlError if no agent answers."""
        with self._request_lock:
            if (
                self._cached_snapshot is None
                or self._cached_snapshot[1] != self._event_count
                or time.monotonic() >= self._cached_snapshot[2]
            ):
                event_count = self._event_count
                snapshot = read_status(self.ask(GetStatus()).get("status")).cluster
                self._cached_snapshot = (snapshot, event_count, time.monotonic() + CACHE_S)
            return self._cached_snapshot[0]

    def forget_snapshot(self) -> None:
        """Have the next snapshot fetched anew, so that it shows what this companion has just told the agent."""
        with self._request_lock:
            self._cached_snapshot = None

    def wait(self, timeout_s: float) -> bool:
        """Wait until there is an event that this thread has not seen, the timeout passes, or the companion stops.

        Returns whether there was an event.
        """
        with self._event_arrived:
            last_count = getattr(self._per_thread, "events", 0)
            self._event_arrived.wait_for(lambda: self._event_count != last_count or self.ended, timeout_s)
            self._per_thread.events = self._event_count
            return self._event_count != last_count

    def await_start_queue(self, timeout_s: float) -> None:
        """Sleep while apps wait for their turn to start here. For a part that would build snapshots for nothing meanwhile,
        and take the processor from them."""
        end_s = time.monotonic() + timeout_s
        with suppress(ControlError):
            while not self.ended and time.monotonic() < end_s:
                if not any(report.find_reason(Code.QUEUED) for report in self.get_own_services().values()):
                    return
                self.rest(CACHE_S)

    def rest(self, time_s: float | None = None) -> None:
        """Sleep for `time_s` seconds, or without a limit if that is None, but wake up when the companion stops."""
        self._ended.wait(time_s)

    @property
    def ended(self) -> bool:
        """Whether the companion is stopping. A part loops while this is false, and then cleans up."""
        return self._ended.is_set()

    def end(self) -> None:
        """Mark the companion as stopping, and wake up all threads that wait or sleep on this client."""
        self._end_s = time.monotonic()
        with self._end_lock:
            self._ended.set()
            for callback in self._end_callbacks:
                callback()
        self.notify()

    @contextmanager
    def call_at_end(self, callback: Callable[[], None]) -> Iterator[None]:
        """Call `callback` if the companion stops before the block ends: for a part that waits for something else."""
        with self._end_lock:
            self._end_callbacks.append(callback)
            if self.ended:
                callback()
        try:
            yield
        finally:
            with self._end_lock:
                self._end_callbacks.remove(callback)

    def listen(self) -> None:
        """Pass the agent's events to the listeners until the companion stops, and reconnect whenever the agent restarts."""
        while not self.ended:
            with suppress(ControlError):
                for message in self._follow(FollowEvents(past=True, services=True)):
                    for listener in self.listeners:
                        listener(message)
                    self.notify()  # the first message only confirms the request; that the agent answers counts as an event
                    if self.ended and time.monotonic() > self._end_s + LAST_EVENTS_S:
                        return
            self.notify()
            self.rest(RETRY_S)

    def notify(self) -> None:
        """Count an event, which invalidates the cached answers, and wake up all threads in `wait`."""
        with self._event_arrived:
            self._event_count += 1
            self._event_arrived.notify_all()


def parse_agent_answer(kind: type[Value], json_value: Any) -> Value:
    """Convert a part of the agent's JSON answer to the type `kind`. Raises ControlError if it does not fit."""
    try:
        return from_plain(kind, json_value)
    except (TypeError, ValueError) as error:
        raise ControlError(
            "cannot read the agent's response: agent and companion versions differ. Restart both after an upgrade: "
            "systemctl restart picluster picluster-companion"
        ) from error
