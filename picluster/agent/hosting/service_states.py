"""Decides which state each service has on this node, from the executor's reports, health checks and users' orders."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field

from picluster.agent.hosting.data_handovers import DataHandovers
from picluster.agent.hosting.kept_orders import KeptOrders
from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.frozen import replace
from picluster.core.interfaces import Executor
from picluster.core.measures import NS_PER_S
from picluster.core.model.services import Check, RunMode, Service, ServiceReport, ServiceState

STEADY_S = 3
"""How long a service without a check or a port has to stay up."""
SILENT_CHECKS = 3
SILENT_S = 15
"""If no result of a check arrives for so many periods plus so many seconds, the check counts as hung."""
FIRST_RESULT_S = 2
"""A companion that runs has sent a result by then."""
ABSENT_NS = 6_000_000_000
"""An executor that has sent nothing for so long counts as gone."""
RESTARTING_NS = 15_000_000_000
"""How long the executor may be silent about a service whose processes still run. A restart of the executor is silent for its
watchdog's second, the start of Python, and up to two intervals of reports."""
LONGEST_WAIT_NS = 20 * NS_PER_S
"""How long new clients wait for a service. Windows gives up a connection attempt after 21 s. A program that starts for
longer may show its progress meanwhile."""


@dataclass(slots=True)
class Readiness:
    """The results of the health checks during one run of one service.

    with a check it is starting until the check has passed; if that takes longer than `start_s`, it is unhealthy with
    a TCP port it is starting until the port accepts a connection, for `start_s` at most with neither likewise, if the
    companion finds the port that a proxy calls; otherwise for a few seconds

    The companion makes the checks (`picluster.services.worker`).
    """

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
    awaited_restarts: dict[str, int] = field(default_factory=dict)
    """Until when clients wait for the ordered restart of this service, or of one that it needs, by service."""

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


class ServiceStates:
    """The executor's latest reports, and the results of the checks of the services that run."""

    def __init__(self, executor: Executor, node: str, orders: KeptOrders, handovers: DataHandovers) -> None:
        self._executor = executor
        self._node = node
        self._orders = orders
        self._handovers = handovers
        self.executor_reports: tuple[ServiceReport, ...] = ()
        self.executor_heard_ns = 0
        """The time of the executor's last answer; 0 if there has been none."""
        self.active_runs: dict[str, Readiness] = {}
        """The readiness of each service whose unit is active."""

    def is_executor_absent(self, now_ns: int) -> bool:
        return now_ns >= self.executor_heard_ns + ABSENT_NS

    def has_processes(self, service: str) -> bool:
        return self._executor.runs(service)

    def _is_awaiting_executor(self, now_ns: int, last_report: ServiceReport) -> bool:
        """Return whether the service runs on while its executor may be restarting. A move would then only interrupt it."""
        is_recent = now_ns < self.executor_heard_ns + RESTARTING_NS
        return is_recent and last_report.state is ServiceState.RUNNING and self._executor.runs(last_report.service)

    def update_runs(self, now_ns: int, services: Sequence[Service], resumed: Collection[str]) -> None:
        """Track the readiness of exactly those services whose units are active, and excuse the checks of `resumed` ones."""
        self.active_runs = {
            report.service: self.active_runs.get(report.service) or Readiness(now_ns - report.for_s * 1_000_000_000, now_ns)
            for report in self.executor_reports
            if report.state is ServiceState.RUNNING
            or (report.find_reason(Code.PAUSED) and report.service in self.active_runs)
        }
        for service in services if resumed else ():
            if service.name in resumed and service.name in self.active_runs:
                self.active_runs[service.name].resume(now_ns, service.check)

    def judge_service(
        self, now_ns: int, service: Service, report: ServiceReport | None, *, absent: bool, maintained: bool, is_held: bool
    ) -> ServiceReport:
        """Return the state of a service here: the executor's report, refined by checks, orders and the place of its data.

        `absent` says that the executor is silent, `maintained` that this node is in maintenance, and `is_held` that it holds
        the service's address.
        """
        if data_elsewhere := service.find_missing_data_reason(self._node):
            return ServiceReport(service.name, ServiceState.MISSING, reasons=(data_elsewhere,))
        if report is None or (absent and not self._is_awaiting_executor(now_ns, report)):
            return ServiceReport(service.name, ServiceState.MISSING, reasons=(Reason(Code.NO_EXECUTOR),))
        if report.find_reason(Code.PAUSED):
            return report
        if report.state is ServiceState.STOPPED and maintained and is_held:
            return report.with_state(report.state, Reason(Code.MAINTAINED))
        has_other_cause = service.name in self._orders.absences or self._orders.get_owner(service.name)
        if report.state is ServiceState.STOPPED and self._orders.is_stopped(service.name) and not has_other_cause:
            return report.with_state(report.state, Reason(Code.STOPPED_BY_HAND), *report.reasons)
        if report.state is not ServiceState.RUNNING:
            return report
        if report.find_reason(Code.WORK_DONE):
            return report
        done = Reason(Code.WORK_DONE) if service.container and service.container.oneshot else None
        progress = self._handovers.describe_progress(service.address or "")
        moving = make_reason(Code.HANDOVER, progress) if progress else None
        return self.active_runs[service.name].judge_report(
            now_ns, service, report.with_state(report.state, done, moving, *report.reasons)
        )

    def is_unready(self, service: Service, report: ServiceReport, *, is_held: bool) -> bool:
        """Return whether a service that runs everywhere is stopped or starting here, so that its address is better
        elsewhere.

        The holder keeps its address during a restart, unless the checks keep failing.
        """
        if service.run is not RunMode.EVERYWHERE or report.state not in (ServiceState.STOPPED, ServiceState.STARTING):
            return False
        run = self.active_runs.get(service.name)
        return report.state is ServiceState.STOPPED or not is_held or bool(run and run.problem)

    def expect_restart(self, until_ns: int, service: str, services: Sequence[Service]) -> None:
        """Note an ordered restart in the runs of the service, and of all that need it. 0 takes the note back."""
        affected = {service}
        while more := {other.name for other in services if not affected.isdisjoint(other.after)} - affected:
            affected |= more
        for name in affected & self.active_runs.keys():
            self.active_runs[name].awaited_restarts[service] = until_ns

    def list_awaited_restarts(self, now_ns: int, service: str) -> list[str]:
        """Return the services whose recent restart concerns this one. It is among them until its own run has ended."""
        run = self.active_runs.get(service)
        return [name for name, until_ns in run.awaited_restarts.items() if now_ns < until_ns] if run else []

    def is_first_answer_pending(self, now_ns: int, service: str) -> bool:
        """Return whether a service that nobody has stopped has yet to answer, and a check would notice when it does."""
        if (run := self.active_runs.get(service)) and (run.passed_ns is not None or run.is_unchecked(now_ns)):
            return False
        return not self._orders.is_stopped(service)
