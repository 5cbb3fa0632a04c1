"""Keeps the services that are frozen because their lease is late, and decides whether each goes on or is killed.

    runs ──the lease is late──▶ paused ──this node has it again, and nobody else had it──▶ runs
                                   └──any other end──▶ killed, without having run again

A process in a frozen control group cannot return to its program, even if it waits for a card (kernel/cgroup/freezer.c).
So a pause is as safe as a kill for the next holder. Times are CLOCK_BOOTTIME in nanoseconds.
"""

from __future__ import annotations

import enum
from collections.abc import Iterator
from dataclasses import dataclass

from picluster.core.measures import NS_PER_S

PROOF_NS = 2 * NS_PER_S
"""How long the voters have, after the lease has returned, to confirm that nobody else had it. Renewals ask them in
turns."""
DYING_NS = 30 * NS_PER_S
"""A paused process that was killed can do no harm, so it has this long to end before the board is reset."""


class KillCause(enum.Enum):
    """Why the executor kills a service. The values are for its owner."""

    NOT_PAUSABLE = "its lease was not renewed in time, and it cannot be paused"
    WHILE_STOPPING = "its lease ended while it was stopping"
    NOT_FROZEN = "its lease was not renewed in time, and the kernel cannot freeze it"
    SUCCESSOR = "another node took over while it was paused"
    VOLUME_CLOSED = "the lease of its volume ended while it was paused"
    UNPROVEN = "no majority could confirm that it did not run elsewhere while it was paused"
    STOPPED = "it was stopped or changed while it was paused"
    SLOW_STOP = "it did not stop in time"
    NO_LEASE = "it ran without a lease"


@dataclass(slots=True)
class Pause:
    cause: KillCause | None = None
    """Why the service must never run again, or None while it may still go on."""
    was_frozen: bool = False
    unproven_until_ns: int | None = None
    """The end of the first new lease that came without the proof."""
    reset_ns: int | None = None
    """The time at which the board is reset if the service has survived its kill."""


class Pauses:
    """The paused services of one node, by name. A service stays here until it goes on, or its last process has ended."""

    def __init__(self) -> None:
        self._pauses: dict[str, Pause] = {}

    def __contains__(self, service: str) -> bool:
        """Tell whether the service is paused, or is being killed after a pause."""
        return service in self._pauses

    def __iter__(self) -> Iterator[str]:
        return iter(list(self._pauses))

    def __getitem__(self, service: str) -> Pause:
        return self._pauses[service]

    def begin(self, service: str) -> None:
        self._pauses[service] = Pause()

    def is_paused(self, service: str) -> bool:
        """Tell whether the service is paused and may still go on."""
        return service in self._pauses and self._pauses[service].cause is None

    def is_ending(self, service: str) -> bool:
        """Tell whether the service was paused and is now marked to be killed."""
        return service in self._pauses and self._pauses[service].cause is not None

    def mark_for_kill(self, service: str, cause: KillCause) -> None:
        if self.is_paused(service):
            self._pauses[service].cause = cause

    def await_proof(self, service: str, until_ns: int) -> None:
        """Record that a paused service has a new lease until `until_ns`, without proof that no other node ran it in between.

        If the proof stays away for `PROOF_NS`, the service is marked to be killed. That is measured from the `until_ns` of
        the first call, which is kept. Nothing happens if the service is not paused.
        """
        if not self.is_paused(service):
            return
        pause = self._pauses[service]
        pause.unproven_until_ns = pause.unproven_until_ns or until_ns
        if until_ns >= pause.unproven_until_ns + PROOF_NS:
            pause.cause = KillCause.UNPROVEN

    def forget(self, service: str) -> None:
        del self._pauses[service]
