"""When a container of an app is started again after it has ended by itself: by its `restart`, and with Docker's pauses
(moby, restartmanager/restartmanager.go). The systemd of Debian 12 has only one fixed pause.

Times are CLOCK_BOOTTIME in nanoseconds.
"""

from __future__ import annotations

from dataclasses import dataclass

from picluster.core.measures import NS_PER_MS, NS_PER_S
from picluster.services.rules.crash_loops import LONG_RUN_NS, MOST_CRASHES, SHORTEST_PROOF_NS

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
