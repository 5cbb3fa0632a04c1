"""Whether a service whose unit is active also answers, by the results of its checks.

    with a check        it is starting until the check has passed; if that takes longer than `start_s`, it is unhealthy
    with a TCP port     it is starting until the port accepts a connection, for `start_s` at most
    with neither        likewise, if the companion finds the port that a proxy calls; otherwise for a few seconds

The companion makes the checks (`picluster.services.worker`).
"""

from __future__ import annotations

from dataclasses import dataclass

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.frozen import replace
from picluster.core.measures import NS_PER_S
from picluster.core.model.services import Check, Service, ServiceReport, ServiceState

STEADY_S = 3
"""How long a service without a check or a port has to stay up."""
SILENT_CHECKS = 3
SILENT_S = 15
"""If no result of a check arrives for so many periods plus so many seconds, the check counts as hung."""
FIRST_RESULT_S = 2
"""A companion that runs has sent a result by then."""


@dataclass(slots=True)
class Readiness:
    """The results of the health checks during one run of one service."""

    began_ns: int
    """When its unit became active."""
    found_ns: int
    """When this agent learned of it: much later, if the agent has restarted."""
    problem: str = ""
    checked_ns: int | None = None
    passed_ns: int | None = None
    answers_since_ns: int | None = None
    excused_until_ns: int = 0
    called_port: int = 0

    def resume(self, now_ns: int, check: Check | None) -> None:
        """Note that the service's pause has ended, and ignore failed checks for a short time.

        A check that the pause has interrupted fails, and a container's result stays until its next check. The last check, if
        any, counts as made now. Nothing is excused if `check` is None.
        """
        if self.checked_ns is not None:
            self.checked_ns = now_ns
        if check is not None:
            self.excused_until_ns = now_ns + 2 * (check.every_s + check.timeout_s) * NS_PER_S

    def record_check(self, now_ns: int, problem: str, *, passed: bool, port: int = 0) -> bool:
        """Record the result of a health check, and return whether the service's state may have changed.

        `problem` says what is wrong, or is empty, and replaces the stored one. If the check `passed` without a problem, the
        times of the first and latest success are recorded. A problem shortly after a pause is ignored.
        """
        if problem and now_ns < self.excused_until_ns:
            problem = self.problem
            passed = False
        is_news = problem != self.problem or (passed and self.passed_ns is None)
        if passed and not problem:
            if self.answers_since_ns is None:
                is_adopted = self.checked_ns is None and self.found_ns > self.began_ns + STEADY_S * NS_PER_S
                self.answers_since_ns = self.began_ns if is_adopted else now_ns
            self.passed_ns = now_ns
        self.problem = problem
        self.checked_ns = now_ns
        self.called_port = port or self.called_port
        return is_news

    def is_unchecked(self, now_ns: int) -> bool:
        """Return whether no result of a check has arrived although one is overdue, so that nothing checks the service."""
        return self.checked_ns is None and now_ns >= self.found_ns + FIRST_RESULT_S * NS_PER_S

    def judge_report(self, now_ns: int, service: Service, report: ServiceReport) -> ServiceReport:
        """Return the executor's report of a running unit, with the state that the checks show: starting, running or
        unhealthy."""
        check = service.check
        up_s = (now_ns - self.began_ns) / NS_PER_S
        silent_s = (now_ns - (self.found_ns if self.checked_ns is None else self.checked_ns)) / NS_PER_S
        is_silent = check is not None and silent_s >= SILENT_CHECKS * check.every_s + SILENT_S
        if is_silent and self.checked_ns is None:
            return _replace_state(report, ServiceState.RUNNING, Reason(Code.NOT_CHECKED))
        if is_silent:
            return _replace_state(report, ServiceState.UNHEALTHY, Reason(Code.CHECKS_STOPPED))
        if self.problem and (self.passed_ns is not None or check is None or up_s >= service.start_s):
            return _replace_state(report, ServiceState.UNHEALTHY, make_reason(Code.CHECK_FAILED, self.problem))
        if self.passed_ns is not None and self.answers_since_ns is not None:
            for_s = (now_ns - self.answers_since_ns) // NS_PER_S
            return replace(report, for_s=for_s, passed_s=(now_ns - self.passed_ns) / NS_PER_S)
        if check is not None:
            return _replace_state(report, ServiceState.STARTING, Reason(Code.CHECK_PENDING))
        port = service.tcp_port or self.called_port
        if not port:
            return report if up_s >= STEADY_S else _replace_state(report, ServiceState.STARTING, None)
        if up_s < service.start_s:
            return _replace_state(report, ServiceState.STARTING, make_reason(Code.PORT_PENDING, port))
        silent_port = None if self.checked_ns is None else make_reason(Code.PORT_SILENT, port)
        return _replace_state(report, ServiceState.RUNNING, silent_port)


def _replace_state(report: ServiceReport, state: ServiceState, cause: Reason | None) -> ServiceReport:
    """Return a copy of the report with this state, and with `cause` before its other reasons."""
    return report.with_state(state, cause, *report.reasons)
