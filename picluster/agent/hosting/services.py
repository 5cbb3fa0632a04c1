"""The agent's part in running services: it connects the parts below, and passes each the messages that concern it.

catalog     which services may run here
orders      what users have ordered
leases      which addresses are held until when, and their handovers
reporter    how the services do
changes     what has happened to them, as events
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection

from picluster.agent.hosting.data_handovers import DataHandovers
from picluster.agent.hosting.executor_tasks import ExecutorTasks
from picluster.agent.hosting.kept_orders import KeptOrders
from picluster.agent.hosting.local_rehearsals import LocalRehearsals
from picluster.agent.hosting.outbox import Outbox
from picluster.agent.hosting.paused_services import PausedServices
from picluster.agent.hosting.reachability import Reachability
from picluster.agent.hosting.service_catalog import ServiceCatalog
from picluster.agent.hosting.service_changes import ServiceChanges
from picluster.agent.hosting.service_events import ServiceEvents
from picluster.agent.hosting.service_leases import ServiceLeases
from picluster.agent.hosting.service_reporter import ServiceReporter
from picluster.agent.hosting.service_states import ServiceStates
from picluster.agent.hosting.user_orders import UserOrders
from picluster.core.interfaces import BootRecord, Executor, OrderCard, StopLocks
from picluster.core.model import messages
from picluster.core.model.executor_messages import DataSent, Drained, Guard, Left, Status
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import ServiceReport, ServiceState

REPEAT_REQUESTS_NS = 2_000_000_000
FEW_STARTS = 8
"""While more services than this are starting here, their steps towards running are no reason to publish at once."""


class LocalServices:
    """The services of one node. No method blocks, here or in its parts."""

    def __init__(
        self,
        executor: Executor,
        boot: BootRecord,
        node: str,
        inventory: Inventory,
        wall_s: Callable[[], float] = time.time,
        *,
        card: OrderCard | None = None,
        locks: StopLocks | None = None,
    ) -> None:
        self._executor = executor
        kept_orders = KeptOrders(boot, card, node, inventory, locks)
        self._kept_orders = kept_orders
        self.outbox = Outbox()
        self.on_first_answer: Callable[[str], None] = lambda _service: None
        """Called with the name of a service whose check has passed for the first time in its run."""
        self.starting_count = 0
        """How many services the executor is starting, or has in its queue."""
        self.catalog = ServiceCatalog(node, inventory, kept_orders)
        self.handovers = DataHandovers(executor.ask)
        self.rehearsals = LocalRehearsals()
        self.reachability = Reachability(node)
        self._paused = PausedServices(node)
        self._states = ServiceStates(executor, node, kept_orders, self.handovers)
        self._events = ServiceEvents(node, self._paused)
        self._tasks = ExecutorTasks(self.catalog, kept_orders, self.rehearsals)
        self.orders = UserOrders(
            executor, boot, self.catalog, kept_orders, self._tasks, self._states, self._events, self.outbox
        )
        self.leases = ServiceLeases(
            executor,
            self.catalog,
            kept_orders,
            self.orders,
            self._tasks,
            self._states,
            self._paused,
            self.handovers,
            self.outbox,
        )
        self.reporter = ServiceReporter(
            self.catalog, kept_orders, self.orders, self.leases, self._states, self.rehearsals, self.reachability, wall_s
        )
        self.changes = ServiceChanges(
            self.catalog, kept_orders, self.orders, self._tasks, self.leases, self.reporter, self._events
        )

    def use_inventory(self, inventory: Inventory) -> None:
        self.leases.kill_readdressed_services(inventory)  # while the old inventory is in force
        self.outbox.next_repeat_ns = 0
        self._tasks.removed_services = frozenset()
        used_mb = self._tasks.used_mb
        self._tasks.used_mb = {
            service.name: used_mb[service.name] for service in inventory.services if service.name in used_mb
        }
        self.catalog.use_inventory(inventory)
        self.reporter.expect_new_services()

    def repeat_requests(self, now_ns: int) -> None:
        """Repeat the requests to the executor at intervals: it may have restarted, or have missed a datagram."""
        self.outbox.has_news |= self._kept_orders.has_storage_changed()
        if now_ns < self.outbox.next_repeat_ns:
            return
        self.outbox.next_repeat_ns = now_ns + REPEAT_REQUESTS_NS
        self.handovers.repeat_requests(now_ns)
        self.catalog.expire_updates(now_ns)
        tasks = self._tasks.build_all_tasks()
        if tasks or self._states.executor_heard_ns:
            self._executor.ask(Guard(tasks, self.orders.maintained))
        self.leases.repeat_stops(now_ns)

    def poll_stopped_addresses(self, now_ns: int, readable: Collection[int]) -> list[str]:
        """Process the answers of executor and replicator, and return the addresses whose services have stopped as
        requested."""
        addresses = self.leases.take_unreported_stops()
        if not readable or self._executor.fileno() not in readable:
            return addresses
        for answer in self._executor.answers():
            if isinstance(answer, DataSent):
                self.handovers.receive(now_ns, answer)
                continue
            self._states.executor_heard_ns = now_ns
            if isinstance(answer, Status):
                self._receive_executor_reports(now_ns, answer.reports)
            elif isinstance(answer, Drained):
                self.leases.confirm_drain(answer)
            elif isinstance(answer, Left) and self.leases.confirm_stop(answer):
                addresses.append(answer.address)
        return addresses

    def _receive_executor_reports(self, now_ns: int, reports: tuple[ServiceReport, ...]) -> None:
        """Store the executor's reports, update pauses and readiness, and restart services that an outdated order stopped."""
        before = self._states.executor_reports
        changes = [
            (old, new)
            for old, new in zip(before, reports, strict=False)
            if old.state is not new.state or old.reasons != new.reasons or old.service != new.service
        ]
        self.starting_count = sum(report.state is ServiceState.STARTING for report in reports)
        self.outbox.has_new_run |= any(new.state is ServiceState.RUNNING is not old.state for old, new in changes)
        if changes or len(before) != len(reports):
            self._note_change(is_progress=len(before) == len(reports) and all(_is_progress(*change) for change in changes))
        self._events.record_slow_stops(self._states.executor_reports, reports)
        self._states.executor_reports = reports
        resumed = self._paused.track_pauses(now_ns, reports)
        if ended := self._kept_orders.take_wrongly_stopped(now_ns, reports):
            self.orders.apply_orders(ended)
        self._states.update_runs(now_ns, self.catalog.local_services, resumed)

    def _note_change(self, *, is_progress: bool) -> None:
        if is_progress and self.starting_count > FEW_STARTS:
            self.outbox.has_progress = True
        else:
            self.outbox.has_news = True

    def record_check(self, now_ns: int, service: str, problem: str, *, passed: bool = True, port: int = 0) -> None:
        """Record the result of a service's health check, unless the service is paused or does not run. Raises ValueError if
        no such service may run here.

        `problem` is empty while the service counts as healthy, even if the last check has not `passed`.
        """
        if service not in self.catalog.addresses:
            raise ValueError(f"service {service!r} is not configured on this node")
        if service in self._paused.since_ns:
            return
        if run := self._states.active_runs.get(service):
            is_first_answer = passed and not problem and run.passed_ns is None
            if run.record_check(now_ns, problem, passed=passed, port=port):
                self._note_change(is_progress=is_first_answer)
            if is_first_answer and not self._states.list_awaited_restarts(now_ns, service):
                self.on_first_answer(service)

    def receive_peer_data(self, now_ns: int, message: messages.DataReports, sender: str) -> None:
        """Remember how much memory each service uses on a peer, for its first start here, and what the peer cannot reach."""
        self.outbox.has_news |= self.reachability.receive_peer(now_ns, sender, message)
        for report in message.reports:
            known_mb = self._tasks.used_mb.get(report.service, 0)
            # Each change costs the executor a pass. It falls slowly, since a service that starts or stops is small.
            if report.memory_mb and abs(report.memory_mb - known_mb) > known_mb / 10:
                self._tasks.used_mb[report.service] = max(report.memory_mb, known_mb * 19 // 20)

    def receive_peer_summary(self, now_ns: int, summary: messages.Services, sender: str = "") -> None:
        reports = {report.service: report for report in summary.reports}
        for moves in self.catalog.moves_by_app.values():
            moves.receive_peer_reports(now_ns, reports, is_unable=moves.app.parts[0].address in summary.unable)
        self.orders.adopt_peer_orders(now_ns, summary, sender)


def _is_progress(old: ServiceReport, new: ServiceReport) -> bool:
    is_on_its_way = old.state is ServiceState.STARTING and new.state in (ServiceState.STARTING, ServiceState.RUNNING)
    return is_on_its_way and old.service == new.service
