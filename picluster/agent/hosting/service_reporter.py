"""Reports how the services of this node do, and which addresses would be better on another node."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from picluster.agent.hosting.kept_orders import KeptOrders
from picluster.agent.hosting.local_rehearsals import LocalRehearsals
from picluster.agent.hosting.reachability import Reachability
from picluster.agent.hosting.service_catalog import ServiceCatalog
from picluster.agent.hosting.service_leases import ServiceLeases
from picluster.agent.hosting.service_states import ServiceStates
from picluster.agent.hosting.user_orders import UserOrders
from picluster.core.conditions.judgements import Effect, judge_reasons
from picluster.core.conditions.reasons import NEW_VOLUME, Code
from picluster.core.conditions.sites import make_site_reason
from picluster.core.frozen import replace
from picluster.core.model import messages
from picluster.core.model.membership import Prospect
from picluster.core.model.services import RunMode, Service, ServiceReport, ServiceState

TRANSITIONAL_STATES = (ServiceState.STOPPED, ServiceState.STARTING, ServiceState.STOPPING)
SETUP_NS = 300_000_000_000
"""How long after an edit the executor and the replicator may not know a service yet. `up` may still have to start them."""
SITES_KEPT_NS = 60_000_000_000
"""How long a site counts as down without the companion repeating that."""


class AddressProspects(NamedTuple):
    """The addresses whose services do not, or may not, run well on this node. The fields are those of `PeerView`."""

    unable: dict[str, str]
    """The reason for each address."""
    failed: tuple[str, ...] = ()
    doubted: tuple[str, ...] = ()


class ServiceReporter:
    """Joins the state of each service with the orders, the held addresses and the verdict on its app."""

    def __init__(
        self,
        catalog: ServiceCatalog,
        kept_orders: KeptOrders,
        orders: UserOrders,
        leases: ServiceLeases,
        states: ServiceStates,
        rehearsals: LocalRehearsals,
        reachability: Reachability,
        wall_s: Callable[[], float],
    ) -> None:
        self._catalog = catalog
        self._kept_orders = kept_orders
        self._orders = orders
        self._leases = leases
        self._states = states
        self._rehearsals = rehearsals
        self._reachability = reachability
        self._wall_s = wall_s
        self._setup_end_ns: int | None = 0
        self._down_sites: tuple[str, ...] = ()
        self._down_sites_until_ns = 0

    def receive_down_sites(self, now_ns: int, sites: tuple[str, ...]) -> bool:
        """Store the companion's report, and return whether peers should be told at once. It never moves an address."""
        is_news = sites != self._down_sites
        self._down_sites = sites
        self._down_sites_until_ns = now_ns + SITES_KEPT_NS
        return is_news

    def expect_new_services(self) -> None:
        """Give the executor time to report on the services of a new inventory, counted from the next verdict."""
        self._setup_end_ns = None

    def build_reports(self, now_ns: int) -> tuple[ServiceReport, ...]:
        """Return the state of each service that may run here. Also updates the decisions whether apps should move."""
        executor_reports = {report.service: report for report in self._states.executor_reports}
        absent = self._states.is_executor_absent(now_ns)
        reports = {}
        for service in self._catalog.local_services:
            is_held = service.address in self._leases.held_addresses
            report = self._states.judge_service(
                now_ns,
                service,
                executor_reports.get(service.name),
                absent=absent,
                maintained=self._orders.maintained,
                is_held=is_held,
            )
            report = self._reachability.judge_report(now_ns, service, report)
            if service.answers_at and is_held and self._down_sites and now_ns < self._down_sites_until_ns:
                report = report.with_state(report.state, *report.reasons, *map(make_site_reason, self._down_sites))
            reports[service.name] = report
        passed = [name for name, run in self._states.active_runs.items() if run.passed_ns is not None]
        for moves in self._catalog.moves_by_app.values():
            is_held = self._should_run(now_ns, moves.app.parts)
            reports |= moves.excuse_waiting_exits(reports, passed, is_held=is_held)
            reports |= moves.update_verdict(now_ns, self._wall_s(), reports, passed, is_held=is_held)
        return tuple(reports.values())

    def _should_run(self, now_ns: int, parts: Sequence[Service]) -> bool:
        """Return whether an app should run here: its address is held and not leaving, and no part is stopped or updating.

        The other parts may well fail while one is stopped by hand.
        """
        is_stopped_or_updating = any(
            self._kept_orders.is_stopped(part.name) or self._catalog.is_updating(now_ns, part.name) for part in parts
        )
        return (
            parts[0].address in self._leases.held_addresses
            and parts[0].address not in self._leases.pending_stops
            and not is_stopped_or_updating
        )

    def list_services_about_to_answer(self, now_ns: int, reports: Sequence[ServiceReport] = ()) -> list[Service]:
        """Return the single-instance services whose address is held here, and that are starting, restarting or moving.

        A restart counts from its order, since the program closes its port before the executor reports the stop. It also
        counts for the services that need the restarted one.
        """
        held = [
            service
            for service in self._catalog.inventory.services
            if service.run is RunMode.ONCE and service.address in self._leases.held_addresses
        ]
        restarts = {service.name: self._states.list_awaited_restarts(now_ns, service.name) for service in held}
        coming = {name for name in restarts if self._states.is_first_answer_pending(now_ns, name)}
        if self._orders.maintained:
            return []
        if coming:
            reports = [report for report in reports or self.build_reports(now_ns) if not report.find_reason(Code.PAUSED)]
            coming &= {report.service for report in reports if report.state in TRANSITIONAL_STATES}
        coming |= {name for name, awaited in restarts.items() if name in awaited}
        return [service for service in held if not coming.isdisjoint((service.name, *restarts[service.name]))]

    @property
    def needs_publishing(self) -> bool:
        """Whether there are services, marks or maintenance orders, so that peers need this node's summary at intervals."""
        return bool(self._catalog.inventory.services or self._kept_orders.marks) or self._orders.maintenance.has_orders

    def build_summary(self, now_ns: int, reports: Sequence[ServiceReport] = ()) -> messages.Services:
        """Return the message for peers with the states of this node's services and the orders that it knows.

        A caller that has the present `reports` passes them, to save their computation.
        """
        maintenance = self._orders.maintenance.list_orders(now_ns)
        reports = reports or self.build_reports(now_ns)
        timed_reports = tuple(replace(report, start_ms=self._leases.start_ms.get(report.service)) for report in reports)
        prospects = self.judge_addresses(now_ns, reports)
        return messages.Services(
            timed_reports,
            tuple(prospects.unable),
            tuple(self._kept_orders),
            maintenance,
            self._kept_orders.get_storage_state(),
            failed=prospects.failed,
            doubted=prospects.doubted,
            orders_in_use=self._kept_orders.owned.in_use,
        )

    def judge_addresses(self, now_ns: int, reports: Sequence[ServiceReport] = ()) -> AddressProspects:
        """Return the addresses that would be better on other nodes. Each has the prospect of its worst service.

        In maintenance, held addresses stay, and no others should come.
        """
        if self._setup_end_ns is None:
            self._setup_end_ns = now_ns + SETUP_NS
        if self._orders.maintained:
            addresses = self._catalog.list_candidate_addresses() - self._leases.held_addresses
            return AddressProspects(dict.fromkeys(addresses, f"{self._catalog.node} is in maintenance"))
        reasons = dict[str, str]()
        prospects = dict[str, Prospect]()
        for report, service in zip(reports or self.build_reports(now_ns), self._catalog.local_services, strict=True):
            is_exempt = self._kept_orders.is_stopped(service.name) or self._catalog.is_updating(now_ns, service.name)
            if is_exempt or not service.address:
                continue
            prospect = self._judge_prospect(now_ns, service, report)
            prospects[service.address] = max(prospect, prospects.get(service.address, prospect))
            if prospect >= Prospect.FAILED:
                reasons.setdefault(
                    service.address, f"{service.name} is {report.state.value}: {report.note}".removesuffix(": ")
                )
        return AddressProspects(
            reasons,
            tuple(address for address, prospect in prospects.items() if prospect is Prospect.FAILED),
            tuple(address for address, prospect in prospects.items() if prospect is Prospect.DOUBTED),
        )

    def _judge_prospect(self, now_ns: int, service: Service, report: ServiceReport) -> Prospect:
        """On the holder, a doubt counts only once the start is late, so that a doubt alone moves nothing."""
        effects = judge_reasons(report.reasons).effects if report.state is not ServiceState.RUNNING else Effect.NONE
        has_doubt = Effect.DOUBT in effects
        if report.state is ServiceState.MISSING:
            if self._may_wait_here(now_ns, service, report):
                return Prospect.ABLE
            return Prospect.FAILED if has_doubt and Effect.OBSTACLE not in effects else Prospect.UNABLE
        has_failed = report.state.is_trouble
        if moves := self._catalog.get_app_moves(service.name):
            has_failed = moves.failure is not None and moves.failure.service == service.name
        is_held = service.address in self._leases.held_addresses
        if has_failed or self._states.is_unready(service, report, is_held=is_held):
            return Prospect.FAILED
        if is_held:
            has_doubt = has_doubt and report.state is ServiceState.STARTING and report.for_s > service.start_s
        else:
            has_doubt = has_doubt or service.app_name in self._rehearsals.list_apps_left_to_others(now_ns)
        return Prospect.DOUBTED if has_doubt else Prospect.ABLE

    def _may_wait_here(self, now_ns: int, service: Service, report: ServiceReport) -> bool:
        """Tell whether a missing service is still being set up, at an address that other processes are using here.

        Nodes get an edit one after the other. One that is ready first, or lacks the edit, must not draw those away.
        """
        if service.address not in self._leases.held_addresses:
            return False
        wait = report.find_reason(Code.DATA_WAITS)
        is_unknown = report.find_reason(Code.NO_EXECUTOR, Code.COPY_UNCHECKED) and not self._states.is_executor_absent(
            now_ns
        )
        is_pending = (is_unknown and now_ns < (self._setup_end_ns or 0)) or (wait and wait.value(1) == NEW_VOLUME)
        neighbours = (other for other in self._catalog.local_services if other.address == service.address)
        return bool(is_pending) and any(self._states.has_processes(other.name) for other in neighbours)
