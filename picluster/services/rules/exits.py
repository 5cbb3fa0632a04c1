"""The last exit of a service on this node, and the number of its restarts. Times are CLOCK_BOOTTIME in nanoseconds."""

from __future__ import annotations

from dataclasses import dataclass

from picluster.core.frozen import replace
from picluster.core.measures import NS_PER_S
from picluster.core.model.services import Exit

SIGNAL_OFFSET = 128
"""A container that a signal has ended has this code, plus the signal's number."""
LAST_SIGNAL = 64
KILLED = SIGNAL_OFFSET + 9
CAUSE_NS = 5 * NS_PER_S
"""How long after an exit it may turn out that memory was short (`picluster.services.rules.memory_kills`)."""
CLEAN_UP_NS = 20 * NS_PER_S
"""How long a board that is short of memory may take from a kill to the note of the exit."""


@dataclass(slots=True)
class ExitHistory:
    restarts: int = 0
    note: str = ""
    """The last end note that was dealt with, if systemd restarts the service."""
    _reported: tuple[Exit, int] | None = None
    _unexplained: tuple[Exit, int] | None = None
    """An exit whose cause may still be found. It is held back, so that no event has to be corrected."""
    _used_kill_ns: int = 0
    _systemd_restarts: int | None = None
    _awaits_restart: bool = False
    _is_ordered: bool = False

    @property
    def _is_restarted_by_systemd(self) -> bool:
        return self._systemd_restarts is not None

    def record_exit(self, ended_ns: int, at_s: float, code: int | None, *, is_crash: bool) -> None:
        if self._is_ordered:
            return
        signal = code - SIGNAL_OFFSET if code and SIGNAL_OFFSET < code <= SIGNAL_OFFSET + LAST_SIGNAL else None
        self._reported = self._unexplained or self._reported
        self._unexplained = Exit(code, signal, is_crash=is_crash, at_s=at_s), ended_ns
        self._awaits_restart = not self._is_restarted_by_systemd

    def record_start(self) -> None:
        """Record a start by the executor, which is a restart if an exit came before."""
        self.restarts += self._awaits_restart
        self._awaits_restart = False
        self._is_ordered = False

    def record_stop(self) -> None:
        """Record that the executor stops or kills the service. Until its next start, an exit is not its own doing."""
        self._awaits_restart = False
        self._is_ordered = True

    def follow_systemd(self, count: int, *, has_run: bool) -> bool:
        """Add the rise of systemd's count of restarts, and tell whether there was one. Refused starts do not count."""
        added = (
            0
            if self._systemd_restarts is None or self._is_ordered or not has_run
            else max(0, count - self._systemd_restarts)
        )
        self._systemd_restarts = count
        self.restarts += added
        return bool(added)

    def forget(self) -> None:
        self.restarts = 0
        self._reported = None
        self._unexplained = None
        self._awaits_restart = False

    def report(self, now_ns: int, memory_kill_ns: int) -> Exit | None:
        """Return the last exit whose cause is known. `memory_kill_ns` is when the kernel last killed a process of the
        service for lack of memory. Each such kill explains one exit."""
        if self._unexplained:
            ending, ended_ns = self._unexplained
            may_be_memory = ending.code in (None, KILLED)
            if may_be_memory and memory_kill_ns > max(self._used_kill_ns, ended_ns - CLEAN_UP_NS):
                self._used_kill_ns = memory_kill_ns
                ending = replace(ending, is_out_of_memory=True)
            if not may_be_memory or ending.is_out_of_memory or now_ns >= ended_ns + CAUSE_NS:
                self._reported = ending, ended_ns
                self._unexplained = None
        if self._reported is None:
            return None
        ending, ended_ns = self._reported
        return replace(ending, ago_s=max(0, now_ns - ended_ns) // NS_PER_S)
