"""The nodes of a job: connects to them, again after they were lost, and chooses who takes the next piece."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from picluster.errors import PiclusterError
from picluster.jobs.slots import CONNECTING, count_requested_slots, decide_slots
from picluster.jobs.speed import Share
from picluster.jobs.system.connection import Connection

NOT_INSTALLED = "not installed"
RECONNECT_INTERVAL_S = 3.0
"""The pause between two attempts to reach a node."""
POLL_INTERVAL_S = 0.1
LOGIN_TIMEOUT_S = 30.0
"""The time allowed for the login, and for the start of Python on the node."""
GIVE_UP_S = 60.0
"""Pieces fail when no node has been connected for this long."""


class NoNodeError(Exception):
    """No node can run the piece."""


@dataclass(slots=True)
class Member:
    """A node, and what it does for this job."""

    name: str
    asked: bool = False
    """Whether the first login has begun."""
    connection: Connection | None = None
    told: dict[str, Any] = field(default_factory=dict)
    """The state that the node reports about itself."""
    problem: str = CONNECTING
    """The reason why the node has no connection."""
    running: dict[int, tuple[str, float]] = field(default_factory=dict)
    """The pieces there, by their numbers: a name for each, and when it began."""
    done: int = 0
    run_s: float = 0.0
    tries: int = 0
    """The number of times that a login has succeeded or failed, or a connection has ended."""

    def count_slots(self, jobs: str) -> tuple[int, str]:
        """Return how many pieces the node may run at once, and why not more. `jobs` is the value of `--jobs`."""
        if self.connection is None:
            return 0, self.problem
        if self.told["missing"]:
            return 0, f"{' and '.join(self.told['missing'])}: {NOT_INSTALLED}"
        return decide_slots(self.told["cores"], jobs, self.told.get("temperature_c"), self.told.get("holds", ()))

    def busy_fraction(self, jobs: str) -> float:
        """The node must have at least one slot."""
        return len(self.running) / self.count_slots(jobs)[0]

    def to_share(self, jobs: str) -> Share:
        return Share(
            self.told.get("model", ""), count_requested_slots(jobs, self.told.get("cores", 1)), self.done, self.run_s
        )


class NodePool:
    """The nodes of a job, with a thread for each that keeps it connected."""

    def __init__(
        self, names: Sequence[str], jobs: str, connect: Callable[[str, Callable[[Mapping[str, Any]], None]], Connection]
    ) -> None:
        """Start the threads, and return when each has begun its login.

        `connect` logs in to a node by its name, and passes on what the node reports. It may raise AccessError.
        """
        self.members = {name: Member(name) for name in names}
        self.jobs = jobs
        self._connect = connect
        self._changed = threading.Condition()
        self._waiting: dict[int, Collection[str]] = {}
        """The pieces that wait for a node, and where they cannot run."""
        self._ended = False
        self._last_connected_s = time.monotonic()
        """When a node was last connected."""
        self._threads = [
            threading.Thread(target=self._keep_connected, args=(member,), daemon=True) for member in self.members.values()
        ]
        for thread in self._threads:
            thread.start()
        with self._changed:  # what this process does next, such as loading modules, would hold the logins up
            self._changed.wait_for(lambda: all(member.asked for member in self.members.values()))

    def wait_for_logins(self) -> None:
        """Wait until the first login to each node has succeeded or failed."""
        with self._changed:
            self._changed.wait_for(lambda: all(member.tries for member in self.members.values()))

    def total_slots(self) -> int:
        """Return how many pieces all nodes together may run at once."""
        return sum(member.count_slots(self.jobs)[0] for member in self.members.values())

    def describe_obstacles(self) -> str:
        """Return a line for each node on why it can take no piece, or an empty string if any node can or may soon."""
        with self._changed:
            if any(not member.tries or member.count_slots(self.jobs)[0] for member in self.members.values()):
                return ""
            return "\n".join(f"{member.name}: {member.count_slots(self.jobs)[1]}" for member in self.members.values())

    def acquire_slot(self, number: int, label: str, *, not_on: Collection[str], rather_not_on: Collection[str]) -> Member:
        """Wait for a node with a free slot, assign the piece to the least busy one, and return that node. Earlier pieces
        that wait go first.

        Nodes in `not_on` are excluded, and those in `rather_not_on` come last. Raises `NoNodeError` if no node can run the
        piece.
        """
        with self._changed:
            self._waiting[number] = not_on
            try:
                while True:
                    if self._ended:
                        raise NoNodeError("interrupted")
                    usable_members = [
                        member
                        for member in self.members.values()
                        if member.count_slots(self.jobs)[0] and member.name not in not_on
                    ]
                    free_members = [
                        member for member in usable_members if len(member.running) < member.count_slots(self.jobs)[0]
                    ]
                    if free_members and not self._has_earlier_piece_waiting(number, free_members):
                        best = min(
                            free_members, key=lambda member: (member.name in rather_not_on, member.busy_fraction(self.jobs))
                        )
                        best.running[number] = label, time.monotonic()
                        return best
                    if usable_members:
                        self._last_connected_s = time.monotonic()
                    elif all(member.tries for member in self.members.values()) and self._is_hopeless(not_on):
                        causes = "; ".join(self.describe_obstacles().splitlines())
                        raise NoNodeError(f"no node can run it{causes and ': '}{causes}")
                    self._changed.wait(1.0)
            finally:
                del self._waiting[number]
                self._changed.notify_all()

    def _has_earlier_piece_waiting(self, number: int, free_members: Sequence[Member]) -> bool:
        """Return whether a piece with a lower number waits, which one of these nodes could take."""
        return any(
            other < number and any(member.name not in not_on for member in free_members)
            for other, not_on in self._waiting.items()
        )

    def _is_hopeless(self, not_on: Collection[str]) -> bool:
        """Return whether waiting for lost nodes is useless: none of them has finished a piece, or no node has been usable
        for `GIVE_UP_S`. Nodes in `not_on` do not count."""
        lost_members = [
            member
            for member in self.members.values()
            if member.connection is None and member.name not in not_on and member.done
        ]
        return not lost_members or time.monotonic() - self._last_connected_s > GIVE_UP_S

    def release_slot(self, member: Member, number: int, run_s: float | None) -> None:
        """Free the piece's slot on the node. If `run_s` is not None, count the piece as done with that run time."""
        with self._changed:
            del member.running[number]
            if run_s is not None:
                member.done += 1
                member.run_s += run_s
            self._changed.notify_all()

    def close(self) -> None:
        """End everything on all nodes, and return when that is done."""
        with self._changed:
            self._ended = True
            self._changed.notify_all()
        for thread in self._threads:
            thread.join()

    def _keep_connected(self, member: Member) -> None:
        """Connect to the node, and again after each failure or loss, until the job ends."""
        while not self._ended:
            node_state: dict[str, Any] = {}

            def update_state(update: Mapping[str, Any], node_state: dict[str, Any] = node_state) -> None:
                with self._changed:
                    node_state.update(update)
                    self._changed.notify_all()

            try:
                connection = self._connect(member.name, update_state)
            except (PiclusterError, OSError) as error:
                self._record_connection(member, None, str(error))
            else:
                self._mark_login_started(member)
                self._wait_for_event(connection.greeted, LOGIN_TIMEOUT_S)
                if connection.greeted.is_set() and not connection.lost.is_set():
                    member.told = node_state
                    self._record_connection(member, connection, "")
                    self._wait_for_event(connection.lost)
                connection.close()
                self._record_connection(member, None, connection.failure_reason)
            with self._changed:
                self._changed.wait_for(lambda: self._ended, RECONNECT_INTERVAL_S)

    def _wait_for_event(self, event: threading.Event, timeout_s: float = math.inf) -> None:
        """Wait until the event is set, the job ends, or the timeout has passed."""
        deadline_s = time.monotonic() + timeout_s
        while not (self._ended or event.wait(POLL_INTERVAL_S) or time.monotonic() > deadline_s):
            pass

    def _mark_login_started(self, member: Member) -> None:
        with self._changed:
            member.asked = True
            self._changed.notify_all()

    def _record_connection(self, member: Member, connection: Connection | None, problem: str) -> None:
        with self._changed:
            member.asked = True
            member.connection = connection
            member.problem = problem
            member.tries += 1
            self._changed.notify_all()
