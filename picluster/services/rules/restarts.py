"""The exits of a service on this node, and when a container of an app is started again after it has ended by itself.

That follows its `restart`, with Docker's pauses (moby, restartmanager/restartmanager.go). The systemd of Debian 12 has only
one fixed pause.

Times are CLOCK_BOOTTIME in nanoseconds.
"""

from __future__ import annotations

from dataclasses import dataclass

from picluster.core.frozen import replace
from picluster.core.measures import NS_PER_MS, NS_PER_S
from picluster.core.model.services import Exit
from picluster.services.rules.crash_loops import LONG_RUN_NS, MOST_CRASHES, SHORTEST_PROOF_NS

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


FIRST_PAUSE_NS = 100 * NS_PER_MS
LONGEST_PAUSE_NS = 60 * NS_PER_S
GOOD_RUN_NS = 10 * NS_PER_S
"""A run of this length resets the pause before a restart."""
NEVER_NS = 1 << 63


@dataclass(slots=True)
class RestartState:
    """The exits and restarts of one container since it was last stopped."""

    code: int = 0
    """The container's last exit code."""
    is_resting: bool = False
    """Whether the last exit was no fault, and the container does not run again yet."""
    _due_ns: int = 0
    _began_ns: int | None = None
    _pause_ns: int = 0
    _failures: int = 0
    _crashes: int = 0
    """Short runs in a row that ended in a fault."""
    _longest_ns: int = 0

    def record_running(self, now_ns: int) -> None:
        """Record that the container's unit is active.

        This cancels a scheduled restart, and clears `is_resting`. `now_ns` becomes the start of the run, unless that has
        begun already.
        """
        self._began_ns = now_ns if self._began_ns is None else self._began_ns
        self._due_ns = 0
        self.is_resting = False

    def record_exit(self, now_ns: int, code: int, policy: str, *, serves: bool) -> bool:
        """Record the container's exit, schedule its restart as its restart `policy` says, and return whether it is a
        crash.

        If the container `serves` clients, exit code 0 is a fault too, unless it has run for a while and is restarted. For
        any other container, code 0 sets `is_resting`. The pause before a restart doubles with each short run, up to
        `LONGEST_PAUSE_NS`. A long run, or an exit that is no fault, clears the earlier crashes.
        """
        run_ns = 0 if self._began_ns is None else now_ns - self._began_ns
        self._began_ns = None
        kind, _, limit = policy.partition(":")
        self.code = code
        self._failures += bool(code)
        restarts = kind == "always" or (kind == "on-failure" and code != 0 and (not limit or self._failures <= int(limit)))
        is_first = run_ns >= GOOD_RUN_NS or not self._pause_ns
        self._pause_ns = FIRST_PAUSE_NS if is_first else min(2 * self._pause_ns, LONGEST_PAUSE_NS)
        self._due_ns = now_ns + self._pause_ns if restarts else NEVER_NS
        self.is_resting = code == 0 and not serves
        is_fault = code != 0 or (serves and (run_ns < GOOD_RUN_NS or not restarts))
        if not is_fault or run_ns >= (self._recovery_run_ns if self._crashes >= MOST_CRASHES else LONG_RUN_NS):
            self._crashes = int(is_fault)
            self._longest_ns = 0
        else:
            self._crashes += 1
            self._longest_ns = max(self._longest_ns, run_ns)
        return is_fault

    @property
    def has_run(self) -> bool:
        """Whether the container's unit was active since its last exit."""
        return self._began_ns is not None

    def is_paused(self, now_ns: int) -> bool:
        """Tell whether the container has exited and its restart is not due yet, or never will be."""
        return now_ns < self._due_ns

    @property
    def has_given_up(self) -> bool:
        """Whether the container has exited with a fault, and its policy allows no further restart."""
        return self._due_ns == NEVER_NS and not self.is_resting

    def has_failed(self, now_ns: int) -> bool:
        """Tell whether the container is given up after a fault, or keeps crashing and has not recovered."""
        has_recovered = self._began_ns is not None and now_ns >= self._began_ns + self._recovery_run_ns
        return self.has_given_up or (self._crashes >= MOST_CRASHES and not has_recovered)

    @property
    def _recovery_run_ns(self) -> int:
        """The time for which a container that kept crashing has to run before it counts as recovered."""
        return max(SHORTEST_PROOF_NS, 2 * self._longest_ns)
