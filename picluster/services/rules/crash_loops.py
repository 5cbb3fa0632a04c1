"""How the runs of a service end: whether it keeps crashing, why it has failed, and whether its stop needed SIGKILL.

systemd gives up only on a unit that restarts five times in ten seconds, so a program that crashes after three seconds would
restart for ever. Times are CLOCK_BOOTTIME in nanoseconds.
"""

from __future__ import annotations

from dataclasses import dataclass

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.measures import NS_PER_S

MOST_CRASHES = 3
"""A service counts as failed after this many short runs in a row."""
LONG_RUN_NS = 120 * NS_PER_S
"""A run of this length ends a row of crashes."""
SHORTEST_PROOF_NS = 10 * NS_PER_S
"""A service that kept crashing has recovered when it has run this long, and twice as long as any run in the row."""
POLLING_NS = NS_PER_S // 2
RESTART_NS = 2 * NS_PER_S
RESULTS = {
    "exit-code": "exited with code {status}",
    "signal": "was killed by signal {status}",
    "core-dump": "crashed with signal {status}",
    "oom-kill": "ran out of memory",
    "timeout": "did not start or stop in time",
    "watchdog": "stopped responding to its watchdog",
    "start-limit-hit": "keeps crashing",
    "resources": "is missing a file or user that its unit needs",
    "protocol": "exited before it was ready",
}
"""The phrase for each value of a service's property Result (man 5 systemd.exec, $SERVICE_RESULT)."""


def describe_result(result: str, status: str) -> str:
    """Return a phrase that says why a unit has failed, or an empty string if systemd's `result` does not tell.

    `status` is the exit code or signal of the unit's main process.
    """
    if result == "exit-code" and status == "0":
        return "a pre-start or post-start command failed"
    if result in ("signal", "core-dump") and status == "0":
        return "a pre-start or post-start command was killed"
    return RESULTS.get(result, "").format(status=status)


def build_failure_reason(result: str, status: str) -> Reason | None:
    """Turn systemd's Result and exit status of a failed unit into a `Reason`, or None if they name no cause."""
    if result == "start-limit-hit":
        return Reason(Code.KEEPS_CRASHING)
    return make_reason(Code.ENDED, text) if (text := describe_result(result, status)) else None


@dataclass(slots=True)
class CrashHistory:
    was_killed: bool = False
    """Whether its last stop needed SIGKILL. This is forgotten when it runs again."""
    _crashes: int = 0
    _restarts: int | None = None
    _began_ns: int = 0
    _longest_ns: int = 0
    _stopping_ns: int | None = None
    _stopped_ns: int = 0
    _excused_until_ns: int = 0

    def record_restart_count(self, now_ns: int, restarts: int | None, *, has_run: bool = True) -> bool:
        """Update the count of crashes from systemd's count of automatic `restarts`, and return whether that has risen.

        `restarts` is None if it is not known, and the first known count is only remembered. A restart is a crash only if the
        program `has_run` and no kill excuses it; any other clears the count. After a long run the count begins anew.
        """
        last_count = self._restarts
        self._restarts = self._restarts if restarts is None else restarts
        if last_count is None or restarts is None or restarts <= last_count:
            if last_count is None or (restarts is not None and restarts < last_count):
                self._began_ns = now_ns  # systemd counts anew after a start by request
            return False
        run_ns = now_ns - self._began_ns
        self._began_ns = now_ns
        if not has_run or now_ns < self._excused_until_ns:
            self.forget_crashes()
        elif run_ns >= LONG_RUN_NS or (self._crashes >= MOST_CRASHES and run_ns >= self._recovery_run_ns):
            self._crashes = 1
            self._longest_ns = 0
        else:
            self._crashes += restarts - last_count
            self._longest_ns = max(self._longest_ns, run_ns)
        return True

    def keeps_crashing(self, now_ns: int) -> bool:
        """Tell whether the service has crashed several times in a row, and has not run long enough since to have
        recovered."""
        return self._crashes >= MOST_CRASHES and now_ns < self._began_ns + self._recovery_run_ns

    def forget_crashes(self) -> None:
        """Reset the count of crashes in a row.

        The length of the longest run between them is forgotten too.
        """
        self._crashes = 0
        self._longest_ns = 0

    def excuse_kill(self, now_ns: int) -> None:
        """Record that the executor has killed the service, so that systemd's restarts in the next seconds count as no
        crashes."""
        self._excused_until_ns = now_ns + RESTART_NS

    def follow_stop(self, now_ns: int, state: str, kill_after_s: int) -> None:
        """Time a stop of the unit by its ActiveState, and set `was_killed` if the stop ran into its time limit.

        Such a stop ends in the state `failed`. `kill_after_s` is the time limit, after which systemd kills the unit. The
        state `active` clears `was_killed`.
        """
        if state == "deactivating":
            self._stopping_ns = now_ns if self._stopping_ns is None else self._stopping_ns
            return
        if state == "failed" and self._stopping_ns is not None:
            self.was_killed = now_ns - self._stopping_ns >= kill_after_s * NS_PER_S - POLLING_NS
            self._stopped_ns = now_ns
        elif state == "active":
            self.was_killed = False
        self._stopping_ns = None

    def was_just_killed(self, now_ns: int) -> bool:
        """Tell whether a stop needed SIGKILL a moment ago. The unit is `failed` then, also briefly within a restart."""
        return self.was_killed and now_ns < self._stopped_ns + RESTART_NS

    @property
    def _recovery_run_ns(self) -> int:
        """The time for which a service that kept crashing has to run before it counts as recovered."""
        return max(SHORTEST_PROOF_NS, 2 * self._longest_ns)
