"""Decides which state each service has on this node, from the executor's reports, health checks and users' orders."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from picluster.agent.hosting.data_handovers import DataHandovers
from picluster.agent.hosting.kept_orders import KeptOrders
from picluster.agent.hosting.readiness import Readiness
from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.interfaces import Executor
from picluster.core.model.services import RunMode, Service, ServiceReport, ServiceState

ABSENT_NS = 6_000_000_000
"""An executor that has sent nothing for so long counts as gone."""
RESTARTING_NS = 15_000_000_000
"""How long the executor may be silent about a service whose processes still run. A restart of the executor is silent for its
watchdog's second, the start of Python, and up to two intervals of reports."""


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

    def is_first_answer_pending(self, now_ns: int, service: str) -> bool:
        """Return whether a service that nobody has stopped has yet to answer, and a check would notice when it does."""
        if (run := self.active_runs.get(service)) and (run.passed_ns is not None or run.is_unchecked(now_ns)):
            return False
        return not self._orders.is_stopped(service)
