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

from picluster.core.units import NS_PER_S

PROOF_NS = 2 * NS_PER_S
"""After the lease has returned, the voters have so long to confirm that nobody else had it. Renewals ask them in turns."""
DYING_NS = 30 * NS_PER_S
"""A paused process that was killed can do no harm, so it has so long to end before the board is reset."""


class KillCause(enum.Enum):
    """Why the executor kills a service. The values are for its owner."""

    NOT_PAUSABLE = "its lease was not renewed in time, and it cannot be paused"
    WHILE_STOPPING = "its lease ended while it was stopping"
    NOT_FROZEN = "its lease was not renewed in time, and the kernel cannot freeze it"
    SUCCESSOR = "another node has taken over while it was paused"
    UNPROVEN = "no majority could confirm that it has run nowhere else while it was paused"
    STOPPED = "it was stopped or changed while it was paused"
    SLOW_STOP = "it did not stop in time"
    NO_LEASE = "it ran without a lease"


@dataclass(slots=True)
class Pause:
    cause: KillCause | None = None
    """Set once it must never run again."""
    was_frozen: bool = False
    unproven_until_ns: int | None = None
    """The end of the first new lease that came without the proof."""
    reset_ns: int | None = None
    """When the board is reset if it has survived its kill."""


class Pauses:
    """Of one node, by service. A service stays here until it goes on, or its last process has ended."""

    def __init__(self) -> None:
        self._pauses: dict[str, Pause] = {}

    def __contains__(self, service: str) -> bool:
        return service in self._pauses

    def __iter__(self) -> Iterator[str]:
        return iter(list(self._pauses))

    def __getitem__(self, service: str) -> Pause:
        return self._pauses[service]

    def begin(self, service: str) -> None:
        self._pauses[service] = Pause()

    def is_paused(self, service: str) -> bool:
        """Whether it may still go on."""
        return service in self._pauses and self._pauses[service].cause is None

    def is_ending(self, service: str) -> bool:
        return service in self._pauses and self._pauses[service].cause is not None

    def end(self, service: str, cause: KillCause) -> None:
        """Have it killed, if it is paused."""
        if self.is_paused(service):
            self._pauses[service].cause = cause

    def await_proof(self, service: str, until_ns: int) -> None:
        """This node has a new lease until then, but another one may have had the address in between."""
        if not self.is_paused(service):
            return
        pause = self._pauses[service]
        pause.unproven_until_ns = pause.unproven_until_ns or until_ns
        if until_ns >= pause.unproven_until_ns + PROOF_NS:
            pause.cause = KillCause.UNPROVEN

    def forget(self, service: str) -> None:
        del self._pauses[service]
