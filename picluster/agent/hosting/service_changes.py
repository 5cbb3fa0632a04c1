"""Finds what has happened to this node's services since the last look, and why picluster has stopped one."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from picluster.agent.hosting.executor_tasks import ExecutorTasks
from picluster.agent.hosting.kept_orders import KeptOrders
from picluster.agent.hosting.service_catalog import ServiceCatalog
from picluster.agent.hosting.service_events import ServiceEvents
from picluster.agent.hosting.service_leases import ServiceLeases
from picluster.agent.hosting.service_reporter import ServiceReporter
from picluster.agent.hosting.user_orders import UserOrders
from picluster.core.app_marks import describe_absence
from picluster.core.conditions.reasons import Code, Reason
from picluster.core.measures import NS_PER_S
from picluster.core.model.events import Event
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.core.stop_owners import describe_owner


class ServiceChanges:
    """Gives `ServiceEvents` the facts from which it words the events."""

    def __init__(
        self,
        catalog: ServiceCatalog,
        kept_orders: KeptOrders,
        orders: UserOrders,
        tasks: ExecutorTasks,
        leases: ServiceLeases,
        reporter: ServiceReporter,
        events: ServiceEvents,
    ) -> None:
        self._catalog = catalog
        self._kept_orders = kept_orders
        self._orders = orders
        self._tasks = tasks
        self._leases = leases
        self._reporter = reporter
        self._events = events

    def take_new_events(self, now_ns: int, why_late: str = "", reports: Sequence[ServiceReport] = ()) -> Iterator[Event]:
        """Yield the events since the last call: services that started, stopped or failed, and changes of maintenance.

        Also records how long services took to start. `why_late` tells what would keep this node from renewing its leases.
        """
        yield from self._events.report_maintenance(maintained=self._orders.maintained)
        addresses = self._catalog.addresses
        yield from self._events.report_removals(addresses)
        yield from self._events.report_restarts(addresses)
        yield from self._events.report_pauses(addresses, why_late)
        yield from self._events.report_slow_stops(addresses, self._catalog.local_services, self._catalog.moves_by_part)
        self._leases.record_takeover_times(now_ns)
        for report in reports or self._reporter.build_reports(now_ns):
            if report.state is ServiceState.RUNNING:
                answered_ns = now_ns - round((report.passed_s or 0) * NS_PER_S)
                self._leases.record_start_time(answered_ns, report.service, addresses[report.service])
            if report.last_exit:
                yield from self._events.report_exit(report, addresses[report.service])
            if self._events.record_health(report):
                address = addresses[report.service]
                yield self._events.build_state_event(report, address, partial(self._explain_stop, now_ns, report, address))
                self._orders.restarted.discard(report.service)

    def _explain_stop(self, now_ns: int, report: ServiceReport, address: str) -> str:
        """Return why picluster has stopped the service, or an empty string if it ended for another reason."""
        name = report.service
        if absence := self._kept_orders.absences.get(name):
            return f"it {describe_absence(absence)}"
        if self._kept_orders.is_stopped(name):
            owner = self._kept_orders.get_owner(name)
            return f"stopped for {describe_owner(owner)}" if owner else str(Reason(Code.STOPPED_BY_HAND))
        if report.state is ServiceState.MISSING or report.find_reason(Code.LEASE_KILL):
            return ""
        if any(task.name == name for task in self._tasks.build_run_once_tasks(address)) and (
            address in self._leases.pending_stops or address not in self._leases.held_addresses
        ):
            return f"its address {address} is leaving this node"
        if self._catalog.is_updating(now_ns, name):
            return "it is being updated or restarted"
        return "a restart was requested" if name in self._orders.restarted else ""
